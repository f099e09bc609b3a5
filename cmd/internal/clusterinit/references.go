package clusterinit

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	promconfig "github.com/prometheus/common/config"
	"go.yaml.in/yaml/v3"
)

// packagedConfig is the directory into which the operator installs the folder of a node.
const packagedConfig = "/etc/highlander/"

var (
	// pathKey matches the keys whose values are paths, in highlander's file and in the files of includeKey.
	pathKey = regexp.MustCompile(`(_file|http_config|^certificate(_key)?_path|^files)$`)
	// includeKey matches the keys that name a YAML file, which can refer to further files.
	includeKey = regexp.MustCompile(`(^config_file|http_config)$`)
	// skippedKeys have the node's own certificates below them, or keys that the operator chooses.
	skippedKeys = []string{"cluster", "headers", "basic_auth_users", "endpoint_params", "claims"}
)

// collector gathers the files that a configuration refers to, and points the configuration to their copies. A folder
// has no subdirectories, because it is installed with `install NAME/*`.
type collector struct {
	plan  *Plan
	dir   string            // of the template
	names map[string]string // of the copies, by the path of the original
	files map[string][]byte // by name
}

// collectFiles returns the files that root refers to, by their names in the folder of a node.
func (p *Plan) collectFiles(root *yaml.Node) (map[string][]byte, error) {
	c := collector{p, filepath.Join(p.Dir, p.model.Name), map[string]string{}, map[string][]byte{}}
	if p.Base != "" {
		c.dir = filepath.Dir(p.Base)
	}
	return c.files, c.walk(root, "", c.dir)
}

// walk visits n, which is the value of key in a file in dir.
func (c *collector) walk(n *yaml.Node, key, dir string) (err error) {
	if n.ShortTag() == "!!str" && n.Kind == yaml.ScalarNode && n.Value != "" && pathKey.MatchString(key) {
		return c.copyFile(n, key, dir)
	}
	for i, child := range n.Content {
		if n.Kind != yaml.MappingNode {
			err = errors.Join(err, c.walk(child, key, dir))
		} else if i%2 == 1 && !slices.Contains(skippedKeys, n.Content[i-1].Value) {
			err = errors.Join(err, c.walk(child, n.Content[i-1].Value, dir))
		}
	}
	return err
}

func (c *collector) copyFile(path *yaml.Node, key, dir string) error {
	source := filepath.Clean(promconfig.JoinDir(dir, path.Value))
	if name, ok := strings.CutPrefix(source, packagedConfig); ok && exists(filepath.Join(c.dir, name)) {
		source = filepath.Join(c.dir, name)
	}
	if c.names[source] != "" {
		path.Value = c.names[source]
		return nil
	}
	content, err := os.ReadFile(source)
	name := filepath.Base(source)
	isLeftOut := errors.Is(err, fs.ErrNotExist) && filepath.IsAbs(path.Value) // it may be on the nodes' machines
	if c.plan.Base == "" {                                                    // a new node must use the same paths as the others, and must not get another node's key
		isLeftOut = err != nil || filepath.Dir(source) != c.dir || c.isTaken(name)
	}
	if isLeftOut {
		c.plan.notCopied = append(c.plan.notCopied, path.Value)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	for i := 2; c.isTaken(name); i++ {
		name = fmt.Sprint(i, "-", filepath.Base(source))
	}
	path.Value, c.names[source], c.files[name] = name, name, content
	var included yaml.Node
	if !includeKey.MatchString(key) || yaml.Unmarshal(content, &included) != nil || included.IsZero() {
		return nil // `config check` explains a syntax error
	}
	if err := c.walk(&included, "", filepath.Dir(source)); err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}
	c.files[name], err = encode(&included)
	return err
}

// isTaken reports whether a copy cannot have this name. NAME/* does not match a name that starts with a dot.
func (c *collector) isTaken(name string) bool {
	taken := slices.AppendSeq([]string{NodeFile, "ca.crt", "data"}, maps.Keys(c.files))
	for _, node := range append(namesOf(slices.Concat(c.plan.Existing, c.plan.Added)), c.plan.model.Name) {
		taken = append(taken, node+".crt", node+".key")
	}
	if c.plan.addsWebKeys() {
		taken = append(taken, WebFile, WebCertificate, WebKey)
	}
	return slices.Contains(taken, name) || strings.HasPrefix(name, ".")
}
