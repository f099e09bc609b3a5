package transport

const (
	FrameBytesMax = frameBytesMax
	KeyFile       = keyFile
	PendingMax    = pendingMax
)
