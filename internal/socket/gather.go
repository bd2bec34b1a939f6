package socket

// GatherBytes is the most data that a writer of Gather encrypts before it sends the records.
const GatherBytes = 128 << 10
