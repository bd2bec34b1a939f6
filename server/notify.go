package server

import (
	"net"
	"time"

	"go.uber.org/zap"
)

// notifyTimeout bounds the time to send a message, in case the service manager does not read its socket.
const notifyTimeout = time.Second

// NotifyReady tells the service manager that clients are served, if NOTIFY_SOCKET is among the
// environment variables.
func NotifyReady(environ []string, logger *zap.Logger) {
	socket := variable(environ, "NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	if err := notify(socket, "READY=1"); err != nil {
		logger.Warn("failed to notify the service manager that clients are served", zap.String("notify-socket", socket), zap.Error(err))
	}
}

// notify sends a state such as "READY=1" to the service manager that listens on the
// datagram socket of $NOTIFY_SOCKET. A name that begins with @ is an abstract socket.
func notify(socket, state string) error {
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetWriteDeadline(time.Now().Add(notifyTimeout)); err != nil {
		return err
	}
	_, err = c.Write([]byte(state))
	return err
}
