// Package container tests a member under a memory or CPU limit of the kernel. The tests create a control group of cgroup v1 or v2.
// Without the permission for that, they are skipped.
package container
