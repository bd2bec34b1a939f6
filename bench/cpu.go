package main

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// tick is the unit of CPU time in /proc.
const tick = 10 * time.Millisecond

// processCPU returns the CPU time, user and system, of a process.
func processCPU(pid int) (time.Duration, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	return parseStat(b)
}

// parseStat parses /proc/PID/stat. The name of the command, in parentheses, may contain anything, so
// the fields are counted from the last closing parenthesis.
func parseStat(b []byte) (time.Duration, error) {
	_, rest, ok := bytes.CutLast(b, []byte(")"))
	fields := strings.Fields(string(rest))
	if !ok || len(fields) < 13 {
		return 0, fmt.Errorf("not a line of /proc/PID/stat: %q", b)
	}
	var ticks int64
	for _, f := range fields[11:13] { // utime, stime: fields 14 and 15 of the line
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("not a line of /proc/PID/stat: %w", err)
		}
		ticks += n
	}
	return time.Duration(ticks) * tick, nil
}

// memory is the memory of a process.
type memory struct {
	Resident, Peak int64 // bytes: VmRSS, VmHWM
}

func processMemory(pid int) (memory, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return memory{}, err
	}
	return parseStatus(b)
}

// parseStatus parses /proc/PID/status.
func parseStatus(b []byte) (memory, error) {
	m := memory{}
	for _, w := range []struct {
		name string
		to   *int64
	}{{"VmRSS:", &m.Resident}, {"VmHWM:", &m.Peak}} {
		_, rest, _ := strings.Cut(string(b), "\n"+w.name)
		f := strings.Fields(rest)
		if len(f) < 2 || f[1] != "kB" {
			return memory{}, fmt.Errorf("no %s in /proc/PID/status", w.name)
		}
		n, err := strconv.ParseInt(f[0], 10, 64)
		if err != nil {
			return memory{}, err
		}
		*w.to = n << 10
	}
	return m, nil
}

// machineTime is the time of all processors since the machine started.
type machineTime struct {
	busy  time.Duration // of all processes, including steal
	idle  time.Duration
	steal time.Duration // in which the host ran something else although this machine had work
}

// stealPercent returns the share of the processor time since before that the host has taken, from 0 to 100.
func (m machineTime) stealPercent(before machineTime) float64 {
	all := m.busy + m.idle - before.busy - before.idle
	return 100 * float64(m.steal-before.steal) / float64(max(all, tick))
}

// machineCPU returns the time of the machine's processors.
func machineCPU() (machineTime, error) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return machineTime{}, err
	}
	return parseMachine(b)
}

// parseMachine parses the first line of /proc/stat. Guest time is part of user time.
func parseMachine(b []byte) (machineTime, error) {
	line, _, _ := strings.Cut(string(b), "\n")
	var user, nice, system, idle, iowait, irq, softirq, steal time.Duration // in ticks
	if _, err := fmt.Sscanf(line, "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal); err != nil {
		return machineTime{}, fmt.Errorf("not /proc/stat: %q: %w", line, err)
	}
	return machineTime{
		busy:  (user + nice + system + irq + softirq + steal) * tick,
		idle:  (idle + iowait) * tick,
		steal: steal * tick,
	}, nil
}

// ownCPU returns the CPU time of this process and of its children that have ended, such as
// h2load.
func ownCPU() time.Duration {
	total := time.Duration(0)
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		if syscall.Getrusage(who, &u) == nil {
			total += time.Duration(u.Utime.Nano() + u.Stime.Nano())
		}
	}
	return total
}
