package etcdserverpb

import "math"

// maxDepth replaces the recursion limit of the generated decoders; scripts/proto inserts it. The generator's limit of 10,000
// messages is about 5,000 levels of nested transactions. A raft log may contain more levels, and all members must apply the
// same entries. So servers limit the nesting of a request before they decode it, and the decoders have no limit of their own.
const maxDepth = math.MaxInt32
