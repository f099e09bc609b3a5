//go:build !linux

package offheap

import "errors"

// remap always fails, because only Linux has mremap(2). Resize then copies the list.
func remap([]byte, int) ([]byte, error) { return nil, errors.ErrUnsupported }
