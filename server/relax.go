package server

import "fmt"

// relax replaces invalid values that upstream's etcd starts with, and returns a warning for each.
func (c *Config) relax() (warnings []string) {
	warn := func(name, as string) { warnings = append(warnings, cite(c, settings(c), name)+" counts as "+as) }
	if c.MaxRequestBytes > maxRequestBytes { // some deployments set a value that they never reach
		warn("max-request-bytes", fmt.Sprintf("%d bytes, the most that a raft entry may have", maxRequestBytes))
		c.MaxRequestBytes = maxRequestBytes
	}
	if c.WatchProgressInterval > 0 && c.WatchProgressInterval < leastProgressInterval {
		warn("watch-progress-notify-interval", leastProgressInterval.String())
		c.WatchProgressInterval = leastProgressInterval
	}
	// Programs that generate a configuration write 0 for a value that is not set.
	usual := Default()
	if c.AuthTokenTTL == 0 {
		warn("auth-token-ttl", "the default")
		c.AuthTokenTTL = usual.AuthTokenTTL
	}
	if c.BcryptCost == 0 {
		warn("bcrypt-cost", "the default")
		c.BcryptCost = usual.BcryptCost
	}
	if c.SelfSignedYears == 0 {
		warn("self-signed-cert-validity", "the default")
		c.SelfSignedYears = usual.SelfSignedYears
	}
	return warnings
}
