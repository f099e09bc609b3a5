package main

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/cmd/internal/clusterinit"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

const (
	witnessFlag = "witness"
	moveFlag    = "move"
	removeFlag  = "remove"
	baseFlag    = "base"
	secureFlag  = "secure"
)

func initCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "init", ArgsUsage: "[NAME=HOST]...", Usage: "write a folder for each node, with its configuration and certificates",
		Description: "HOST is where the other nodes reach the node, with :PORT if its cluster port is not 6746. Loopback addresses make\n" +
			"a cluster on this machine. The command also writes haproxy.cfg and for-prometheus/, for each Prometheus machine.\n" +
			"To add, move or remove a node, run it again in the same directory. It updates the addresses in the existing files,\n" +
			"and keeps your edits and all keys. If it cannot update a file, it prints the lines to change.\n" +
			"With --base, it instead generates every node's configuration again, so make your edits in the base file.\n" +
			"Use no variables in its URLs, paths and sizes. The command sets each node's name, addresses and data directory.\n" +
			"\n" +
			"    highlander cluster init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --base highlander.yml --secure",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: baseFlag, Usage: "`FILE` your configuration for all nodes; the files that it names are copied"},
			&cli.BoolFlag{Name: secureFlag, Usage: "require TLS and a login on the web port; generates certificates and passwords"},
			&cli.StringSliceFlag{Name: remoteWriteURL, Usage: "`URL` a destination; repeatable; named lts, lts-2, …"},
			&cli.StringSliceFlag{Name: witnessFlag, Usage: "`NAME` a small node that votes, but keeps no backlog; repeatable"},
			&cli.StringSliceFlag{Name: moveFlag, Usage: "`NAME=HOST` give an existing node a new address; repeatable"},
			&cli.StringSliceFlag{Name: removeFlag, Usage: "`NAME` take a node out of the files, and rename its folder; repeatable"},
			&cli.StringFlag{Name: "dir", Value: ".", Usage: "`DIR` where to write the folders and the CA"},
			outputFlag(),
		},
		Action: p.action(initCluster),
	}
}

// newFile is a file that `cluster init` is going to write.
type newFile struct {
	path    string
	content []byte
}

// initCluster runs `cluster init`. It checks everything before it writes anything.
func initCluster(c *invocation) error {
	plan, err := clusterinit.Read(c.String("dir"))
	if err != nil {
		return err
	}
	if !c.Args().Present() && !c.IsSet(moveFlag) && !c.IsSet(removeFlag) && (!c.IsSet(baseFlag) || len(plan.Existing) == 0) {
		return usageErrorf(c.Context, "argument NAME=HOST... is missing")
	}
	if c.IsSet(baseFlag) && c.IsSet(remoteWriteURL) {
		return usageErrorf(c.Context, "--%s: expected the destinations in the file of --%s", remoteWriteURL, baseFlag)
	}
	if c.IsSet(baseFlag) {
		if err := plan.SetBase(c.String(baseFlag)); err != nil {
			return err
		}
	}
	err = errors.Join(plan.RemoveNodes(removeFlag, c.StringSlice(removeFlag)), plan.MoveNodes(moveFlag, c.StringSlice(moveFlag)))
	if err != nil {
		return usageErrorf(c.Context, "%s", err)
	}
	urls := c.StringSlice(remoteWriteURL)
	if err := errors.Join(plan.AddNodes(c.Args().Slice()), plan.SetDestinations(remoteWriteURL, urls)); err != nil {
		return usageErrorf(c.Context, "%s", err)
	}
	if err := plan.SetWitnesses(witnessFlag, c.StringSlice(witnessFlag)); err != nil {
		return usageErrorf(c.Context, "%s", err)
	}
	if c.Bool(secureFlag) {
		if err := plan.SetSecure(); err != nil {
			return usageErrorf(c.Context, "%s", err)
		}
	}
	if !plan.ChangesNodes() && plan.Base == "" {
		return c.repeatInit(plan)
	}
	return c.writePlan(plan)
}

func (c *invocation) writePlan(plan *clusterinit.Plan) (err error) {
	var files []newFile
	var renewed []clusterinit.Update
	if len(plan.Existing) > 0 {
		renewed, err = c.renewWebFiles(plan)
	} else if plan.IsSecure {
		files, err = c.makeWebFiles(plan)
	}
	if err != nil {
		return err
	}
	nodeFiles, err := c.makeNodeFiles(plan)
	if err != nil {
		return err
	}
	files = append(files, nodeFiles...)
	for _, f := range files {
		if _, err := os.Lstat(f.path); err == nil {
			return fmt.Errorf("%s exists; move it away, or use --dir; nothing was changed", f.path)
		}
	}
	proxy, err := clusterinit.PrepareHAProxy(plan)
	if err != nil {
		return err
	}
	if proxy.IsNew {
		files = append(files, newFile{proxy.Path, proxy.Content})
	}
	updates, err := clusterinit.PrepareUpdates(plan, proxy)
	if err != nil {
		return err
	}
	if len(updates) == 0 && !plan.ChangesNodes() {
		return c.repeatInit(plan)
	}
	updates = append(renewed, updates...)
	// The folders tell a repeated command what is done, so they change last.
	for i := range updates {
		if err := applyUpdate(updates[i]); err != nil {
			updates[i].LeaveToOperator(err)
		}
	}
	if err := writeNewFiles(files); err != nil {
		return err
	}
	for _, r := range plan.Removed {
		if err := os.Rename(r.From, r.To); err != nil {
			return err
		}
	}
	if len(plan.Added) > 0 || plan.Base != "" {
		c.warnOfPlan(plan)
	}
	var steps strings.Builder
	clusterinit.PrintNextSteps(&steps, plan, proxy, updates)
	return c.printInit(listChanges(files, updates, plan.Removed), steps.String())
}

// initResult is the JSON output of `cluster init`.
type initResult struct {
	Written    []string `json:"written,omitempty"`      // new and updated files
	Renamed    []string `json:"renamed,omitempty"`      // the former folders of removed nodes
	EditByHand []string `json:"edit_by_hand,omitempty"` // files that the command could not update
}

func listChanges(files []newFile, updates []clusterinit.Update, removed []clusterinit.Removal) (result initResult) {
	for _, f := range files {
		result.Written = append(result.Written, f.path)
	}
	for _, u := range updates {
		if u.Content == nil {
			result.EditByHand = append(result.EditByHand, u.Path)
		} else {
			result.Written = append(result.Written, u.Path)
		}
	}
	for _, r := range removed {
		result.Renamed = append(result.Renamed, r.From)
	}
	return result
}

// printInit prints the result of `cluster init`. With JSON output, the text for people goes to standard error.
func (c *invocation) printInit(result initResult, text string) error {
	c.advise(text)
	return c.out.withChanged(len(result.Written)+len(result.Renamed) > 0).print(result, func() {})
}

// applyUpdate replaces a file atomically, unless the operator must edit it. It keeps mode and owner, and follows a link.
func applyUpdate(u clusterinit.Update) error {
	if u.Content == nil {
		return nil
	}
	path, err := filepath.EvalSymlinks(u.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return createFile(newFile{u.Path, u.Content})
	}
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	next := path + "." + rand.Text()
	defer func() { _ = os.Remove(next) }() // it is gone after the rename
	if err := writePrivateFile(next, u.Content); err != nil {
		return err
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok {
		err = os.Chown(next, int(owner.Uid), int(owner.Gid))
	}
	if err = errors.Join(err, os.Chmod(next, info.Mode().Perm())); err != nil {
		return err
	}
	return os.Rename(next, path)
}

// repeatInit handles a `cluster init` whose nodes all have their folders. It writes only a missing HAProxy file.
func (c *invocation) repeatInit(plan *clusterinit.Plan) error {
	for _, n := range plan.Existing {
		for _, name := range []string{"ca.crt", n.Name + ".key"} {
			if _, err := os.Stat(filepath.Join(plan.Dir, n.Name, name)); err != nil {
				return fmt.Errorf("the folder of %s is incomplete; restore the missing file: %w", n.Name, err)
			}
		}
	}
	proxy, err := clusterinit.PrepareHAProxy(plan)
	if err != nil {
		return err
	}
	state := "The folders of these nodes already exist"
	if !c.Args().Present() {
		state = "The folders are already as requested"
	}
	outcome := "nothing was changed"
	var result initResult
	if proxy.IsNew {
		if err := createFile(newFile{proxy.Path, proxy.Content}); err != nil {
			return err
		}
		outcome = "wrote only " + clusterinit.HAProxyFile
		result.Written = []string{proxy.Path}
	}
	return c.printInit(result, state+"; "+outcome+".\n")
}

// makeNodeFiles returns the files to write for each node that `cluster init` adds: its configuration, its certificate
// and key, and the CA's certificate. If there is no CA yet, it includes the files of a new one.
func (c *invocation) makeNodeFiles(plan *clusterinit.Plan) ([]newFile, error) {
	if len(plan.Added) == 0 { // only a new node needs the CA's key
		return nil, nil
	}
	caCertificate, ca, files, err := c.findOrMakeCA(plan)
	if err != nil {
		return nil, err
	}
	for _, n := range plan.Added {
		folder := filepath.Join(plan.Dir, n.Name)
		if _, err := os.Lstat(folder); err == nil {
			return nil, fmt.Errorf("%s exists, and is not the folder of a node; nothing was changed", folder)
		}
		contents, err := plan.FolderOf(n)
		if err != nil {
			return nil, err
		}
		certificate, key, err := issueCertificate(n.Name, &ca, nodeTemplate(n.Name, n.Host()), c.now(), nodeDays)
		if err != nil {
			return nil, err
		}
		files = append(files,
			newFile{filepath.Join(folder, "ca.crt"), caCertificate},
			newFile{filepath.Join(folder, n.Name+".crt"), certificate},
			newFile{filepath.Join(folder, n.Name+".key"), key})
		files = append(files, filesIn(folder, contents)...)
	}
	return files, nil
}

// findOrMakeCA returns the CA in the plan's directory, or creates one. For a new CA it also returns the files to write.
// It creates a CA only for a new cluster. An existing CA must be able to sign, and the existing nodes must trust it, or
// they would refuse the new nodes.
func (c *invocation) findOrMakeCA(plan *clusterinit.Plan) (certificate []byte, ca tls.Certificate, files []newFile, _ error) {
	file := filepath.Join(plan.Dir, "ca")
	certificate, errCertificate := os.ReadFile(file + ".crt")
	key, errKey := os.ReadFile(file + ".key")
	err := errors.Join(errCertificate, errKey)
	if len(plan.Existing) == 0 && errors.Is(errCertificate, fs.ErrNotExist) && errors.Is(errKey, fs.ErrNotExist) {
		certificate, key, err = issueCertificate("ca", nil, caTemplate(), c.now(), caDays)
		files = []newFile{{file + ".key", key}, {file + ".crt", certificate}}
	}
	if err == nil {
		ca, err = tls.X509KeyPair(certificate, key)
	}
	if err == nil && (!ca.Leaf.IsCA || c.now().After(ca.Leaf.NotAfter)) {
		err = errors.New("it has expired, or may not sign certificates")
	}
	if err == nil && files == nil {
		err = checkNotRetired(ca.Leaf, plan.Dir)
	}
	for _, n := range plan.Existing {
		theirs, unreadable := os.ReadFile(filepath.Join(plan.Dir, n.Name, "ca.crt"))
		if err == nil && unreadable == nil && !strings.Contains(string(theirs), strings.TrimSpace(string(certificate))) {
			err = fmt.Errorf("node %s has a different CA", n.Name)
		}
	}
	if err != nil {
		return nil, ca, nil, fmt.Errorf("expected the cluster's CA in %s.crt and %[1]s.key: %w; "+
			"if that is another CA, such as the storage's, rename it", file, err)
	}
	return certificate, ca, files, nil
}

// writeNewFiles writes files that only their owner may read, and never overwrites a file. After an error it removes
// what it has written, so that the command can be repeated.
func writeNewFiles(files []newFile) error {
	for i, f := range files {
		if err := createFile(f); err != nil {
			for _, written := range slices.Backward(files[:i]) {
				_ = os.Remove(written.path)
				if filepath.Base(written.path) == "ca.crt" {
					_ = os.Remove(filepath.Dir(written.path)) // this fails unless the folder is empty now
				}
			}
			return err
		}
	}
	return nil
}

// createFile writes and syncs a new file that only its owner may read. It fails if the file exists, and leaves no
// partial file behind.
func createFile(f newFile) error {
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(f.content)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		_ = os.Remove(f.path)
	}
	return err
}

// warnOfPlan prints the warnings that `config check` would give for one of the generated files.
func (c *invocation) warnOfPlan(plan *clusterinit.Plan) {
	cfg, _, err := config.Load(filepath.Join(plan.Dir, slices.Concat(plan.Added, plan.Existing)[0].Name, clusterinit.NodeFile), nil)
	if err != nil {
		return // FolderOf has parsed the same text
	}
	if len(plan.Replaced) > 0 {
		fmt.Fprintf(c.errOut, "warning: the nodes do not get the base file's %s; see their files\n", humanize.List(plan.Replaced))
	}
	warnings, err := cfg.Check(c.now())
	for _, w := range warnings {
		fmt.Fprintf(c.errOut, "warning: %s\n", w)
	}
	if err != nil { // for example a password file that the copied configuration names
		fmt.Fprintf(c.errOut, "warning: %s\n", err)
	}
	if len(cfg.RemoteWrite) == 0 {
		fmt.Fprintln(c.errOut, "warning: there is no destination, so writes are rejected; add one under remote_write in each file")
	}
}
