package web

import (
	"log"
	"net/http"
	"time"
)

const (
	// metricsReadTimeout is the time that a client of a metrics port has to send a request. It does not limit the answer.
	metricsReadTimeout = 5 * time.Second
	// metricsIdleTimeout is how long a metrics port keeps an idle connection. Without it, a monitor that leaks its
	// connections would reach the limit of the port, and the health probes would be refused.
	metricsIdleTimeout = 2 * time.Minute
)

// MetricsServer returns a server for the metrics ports of a member or proxy. The caller starts and stops it.
func MetricsServer(pages http.Handler, errorLog *log.Logger) *http.Server {
	return &http.Server{Handler: pages, ErrorLog: errorLog, ReadTimeout: metricsReadTimeout, IdleTimeout: metricsIdleTimeout}
}
