// Package packages tests what packaging/ makes. The tests without DIST only read its files. With DIST, which
// make packages-check sets, they install the packages in that folder and start members from them. These
// tests change the root directory and use default ports, so packaging/isolate must run them.
package packages
