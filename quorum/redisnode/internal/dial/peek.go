package dial

// A SocketState says what the next read of a socket would return.
type SocketState uint8

// The states of a socket.
const (
	HasNothing SocketState = iota // a read would block, or the state is unknown
	HasData
	HasEnded // the end of the connection, or an error
)
