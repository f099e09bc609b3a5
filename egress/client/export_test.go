package client

const (
	TextBytesMax = textBytesMax
	WordBytesMax = wordBytesMax
)
