package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// Every test that test/README.md names exists: `egress.TestSeveralRequestsKeepOrderOfSeries`, or for several tests with the same beginning
// `faults.TestControl…`.
func TestREADMENamesExistingTests(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "README.md"))
	expect.NoError(t, err)
	functions := map[string]string{} // by package, the names of its tests
	test := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)`)
	err = filepath.WalkDir(filepath.Join("..", ".."), func(path string, entry os.DirEntry, err error) error {
		if err == nil && entry.Name() == ".git" && entry.IsDir() {
			return filepath.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, found := range test.FindAllSubmatch(source, -1) {
			functions[filepath.Base(filepath.Dir(path))] += " " + string(found[1]) + " "
		}
		return err
	})
	expect.NoError(t, err)
	named := regexp.MustCompile("`([a-z]+)\\.((?:Test|Fuzz)\\w+)(…?)`").FindAllStringSubmatch(string(text), -1)
	for _, name := range named {
		want := " " + name[2]
		if name[3] == "" {
			want += " "
		}
		if !strings.Contains(functions[name[1]], want) {
			t.Errorf("test/README.md names %s, which does not exist", name[0])
		}
	}
	if len(named) < 40 {
		t.Errorf("%d names were found", len(named))
	}
}
