package redisserver

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
)

const host = "127.0.0.1"

// Systems give ports from 32768 (Linux) or 49152 up to whoever asks for any, outgoing connections
// included. A killed server's port would soon be lost there, so servers live below.
const (
	firstPort = 12000
	ports     = 20000
)

// reservePort returns a port on which nobody listens right now. Until the reservation is closed, this package gives the port
// to no other server, not even in another process.
func reservePort() (port int, reservation io.Closer, err error) {
	for range 64 {
		port = firstPort + rand.IntN(ports)
		if reservation, err = reserve(port); err == nil {
			return port, reservation, nil
		}
	}
	return 0, nil, fmt.Errorf("redisserver: no free port: %w", err)
}

// reserve binds the UDP port with the same number, which leaves the TCP port to the server and outlasts the server's crashes.
func reserve(port int) (io.Closer, error) {
	addr := net.JoinHostPort(host, strconv.Itoa(port))
	reservation, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", addr)
	if err == nil {
		err = l.Close()
	}
	if err != nil {
		return nil, errors.Join(err, reservation.Close())
	}
	return reservation, nil
}
