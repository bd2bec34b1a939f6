// Package powercut tests the built programs on a real file system that loses everything that was not synced.
// The simulator cuts the power of a model of a disk; these tests check that model against the kernel.
//
// The tests need root. They run only if POWER_BIN names the folder of the programs (make power-cuts).
// POWER_FILE_SYSTEM is the type of the file system (ext4), and POWER_ROUNDS the number of cuts in each test (3).
package powercut
