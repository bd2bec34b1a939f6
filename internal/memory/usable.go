package memory

import (
	"errors"
	"math"
	"syscall"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Usable returns the bytes that the process may use: the limit of its control group, or the memory of the machine if that
// is less. It returns 0 if the system reports neither, or if no file can be opened.
func Usable() int64 { return lowest(memlimit.FromCgroup, memlimit.FromSystem) }

// lowest returns the lowest limit of the sources that have one, or 0.
func lowest(sources ...memlimit.Provider) int64 {
	least := uint64(math.MaxInt64)
	for _, source := range sources {
		switch limit, err := source(); {
		case err == nil:
			least = min(least, limit)
		case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
			return 0 // this source may have the lowest limit
		}
	}
	if least == math.MaxInt64 {
		return 0
	}
	return int64(least)
}
