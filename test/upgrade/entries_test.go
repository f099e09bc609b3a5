package upgrade

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// frozenEntry is a line of a release's .entries: an entry as that release has encoded it. No two numbers or texts in
// it are equal.
type frozenEntry struct {
	Entry  string            // hexadecimal
	Fields map[string]string // by path in the Go value
}

// Every entry means what it meant to the release that introduced its kind, and is written with the same bytes. If this
// test fails, the change belongs into a new kind of entry, at a later feature level.
func TestReleasedEntriesKeepTheirEncoding(t *testing.T) {
	kinds := map[fsm.Kind]bool{}
	var lines []byte
	for _, commit := range harness.Releases[1:] { // the entries of 0.1.0 are converted
		lines = append(lines, expect.Value(os.ReadFile(harness.FixturePath(commit, ".entries")))...)
	}
	for line := range bytes.Lines(lines) {
		var frozen frozenEntry
		expect.NoError(t, json.Unmarshal(line, &frozen))
		kind, command, err := fsm.Decode(expect.Value(hex.DecodeString(frozen.Entry)))
		expect.NoError(t, err)
		kinds[kind] = true
		got := map[string]string{}
		listFields(reflect.ValueOf(command).Elem(), "", got)
		for path, want := range frozen.Fields {
			expect.Equal(t, fmt.Sprintf("%T%s", command, path), got[path], want)
		}
		expect.Equal(t, fmt.Sprintf("bytes of %T", command), hex.EncodeToString(expect.Value(fsm.Encode(command))), frozen.Entry)
	}
	expect.Equal(t, "kinds of levels 1 to 10", len(kinds), 30)
}

func listFields(v reflect.Value, path string, fields map[string]string) {
	switch {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		listFields(v.Elem(), path, fields)
	case v.Type() == reflect.TypeFor[fsm.Lane](): // the releases have a flag and a key
		lane, _ := reflect.TypeAssert[fsm.Lane](v)
		fields[".Apart"], fields[".Tenant"], fields[".Lane"] = fmt.Sprint(!lane.IsCommon()), lane.StoredKey(), lane.StoredKey()
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			listFields(value, path+"."+field.Name, fields)
		}
	case v.Kind() == reflect.Map:
		for key, value := range v.Seq2() {
			if lane, isLane := reflect.TypeAssert[fsm.Lane](key); isLane {
				key = reflect.ValueOf(lane.StoredKey())
			}
			listFields(value, fmt.Sprintf("%s[%s]", path, key), fields)
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			listFields(v.Index(i), fmt.Sprintf("%s[%d]", path, i), fields)
		}
	case v.CanUint():
		fields[path] = fmt.Sprint(v.Uint())
	default:
		fields[path] = fmt.Sprint(v)
	}
}

// What a release has written is never written again. testdata/SHA256SUMS only gets lines for new releases.
func TestFixturesAreUnchanged(t *testing.T) {
	sums := string(expect.Value(os.ReadFile("testdata/SHA256SUMS")))
	for line := range strings.Lines(sums) {
		want, file, _ := strings.Cut(strings.TrimSpace(line), "  ")
		data := expect.Value(os.ReadFile(filepath.Join(harness.Root(), file)))
		expect.Equal(t, "SHA-256 of "+file, fmt.Sprintf("%x", sha256.Sum256(data)), want)
	}
	for _, commit := range harness.Releases {
		for _, file := range expect.Value(filepath.Glob(harness.FixturePath(commit, ".*"))) {
			expect.Equal(t, "SHA256SUMS has "+file, strings.Contains(sums, "/"+filepath.Base(file)+"\n"), true)
		}
	}
}
