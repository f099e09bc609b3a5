package disk

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// minFreeFile has the storage.min_free_bytes with which the log has last fitted on the disk, as a decimal number. After
// a restart, it tells a raised setting from other files that have grown meanwhile.
const minFreeFile = "min-free-bytes"

// restoreMinFree sets savedMinFree. Without a valid file, the setting counts as unchanged, which drops no samples.
func (s *Storage) restoreMinFree() {
	content, _ := os.ReadFile(filepath.Join(s.options.Dir, minFreeFile)) // a missing file is as invalid as an empty one
	saved, err := strconv.ParseInt(strings.TrimSpace(string(content)), 10, 64)
	if err != nil || saved < 0 {
		s.savedMinFree = s.options.MinFreeBytes
		s.writeMinFree()
		return
	}
	s.savedMinFree = saved
}

// saveMinFree records a changed setting once the log fits with it. Until then, another restart must still find the
// earlier value.
func (s *Storage) saveMinFree(u usage) {
	if s.savedMinFree != s.options.MinFreeBytes && !u.isShort && u.hasCaughtUp {
		s.savedMinFree = s.options.MinFreeBytes
		s.writeMinFree()
	}
}

func (s *Storage) writeMinFree() {
	content := strconv.FormatInt(s.savedMinFree, 10) + "\n"
	if err := os.WriteFile(filepath.Join(s.options.Dir, minFreeFile), []byte(content), 0o600); err != nil {
		s.options.Logger.Debug("cannot record storage.min_free_bytes", "err", err)
	}
}
