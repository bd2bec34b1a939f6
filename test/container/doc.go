// Package container tests a member under a memory or CPU limit of the kernel. The tests create a control group below their own.
// That needs root and cgroup v1; otherwise they are skipped.
package container
