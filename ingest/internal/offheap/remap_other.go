//go:build !linux

package offheap

import "errors"

func remap([]byte, int) ([]byte, error) { return nil, errors.ErrUnsupported }
