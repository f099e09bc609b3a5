package upgrade

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

const module = "github.com/highlander-io/highlander/"

// openPackages are the packages that other programs may import.
var openPackages = []string{"cmd/server", "config", "cluster", "wal", "fsm", "fsm/wire", "ingest", "egress"}

// addGoNames adds what the open packages in a source tree export, with its types. It adds the JSON fields of the status
// document as well, since a running node leaves out those that are empty.
func (n Names) addGoNames(t testing.TB, source string) {
	list := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}")
	for _, name := range openPackages {
		list.Args = append(list.Args, module+name)
	}
	list.Dir, list.Stderr = source, os.Stderr
	out, err := list.Output()
	expect.NoError(t, err)
	compiled := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		compiled[path] = file
	}
	packages := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(compiled[path])
	})
	n.addStatusFields("", expect.Value(packages.Import(module+"cmd/server")).Scope().Lookup("Document").Type())
	for _, name := range openPackages {
		scope := expect.Value(packages.Import(module + name)).Scope()
		for _, id := range scope.Names() {
			if object := scope.Lookup(id); object.Exported() {
				n.addObject(name+"."+id, object)
			}
		}
	}
}

func (n Names) addStatusFields(path string, t types.Type) {
	kind := "number"
	switch u := t.Underlying().(type) {
	case *types.Pointer:
		n.addStatusFields(path, u.Elem())
		return
	case *types.Slice:
		n.addStatusFields(path+"[]", u.Elem())
		return
	case *types.Map:
		kind = "object"
	case *types.Basic:
		if u.Info()&types.IsNumeric == 0 {
			kind = u.Name()
		}
	case *types.Struct:
		if kind = "string"; t.String() == "time.Time" {
			break
		}
		for i := range u.NumFields() {
			if name, _, _ := strings.Cut(reflect.StructTag(u.Tag(i)).Get("json"), ","); u.Field(i).Embedded() {
				n.addStatusFields(path, u.Field(i).Type())
			} else if name != "" && name != "-" {
				n.addStatusFields(strings.TrimPrefix(path+"."+name, "."), u.Field(i).Type())
			}
		}
		return
	}
	n.add("json status:", path, kind)
}

func (n Names) addObject(name string, object types.Object) {
	if _, isType := object.(*types.TypeName); !isType {
		n.add("go", name, typeText(object.Type()))
		return
	}
	n.add("go", name)
	receiver := types.Type(types.NewPointer(object.Type()))
	switch t := object.Type().Underlying().(type) {
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() {
				n.add("go", name+"."+field.Name(), typeText(field.Type()))
			}
		}
	case *types.Interface: // one more method would break every implementation
		receiver = t
		words := []string{"go", name, "needs"}
		for method := range t.Methods() {
			words = append(words, method.Name())
		}
		n.add(words...)
	}
	for method := range types.NewMethodSet(receiver).Methods() {
		if method.Obj().Exported() {
			n.add("go", name+"."+method.Obj().Name(), typeText(method.Type()))
		}
	}
}

// typeText returns a type without names and constraints of parameters, and without the packages of this module, since a type may
// move behind an alias.
func typeText(t types.Type) string {
	if f, isFunc := t.(*types.Signature); isFunc {
		unnamed := func(list *types.Tuple) *types.Tuple {
			var all []*types.Var
			for v := range list.Variables() {
				all = append(all, types.NewParam(token.NoPos, nil, "", v.Type()))
			}
			return types.NewTuple(all...)
		}
		t = types.NewSignatureType(nil, nil, nil, unnamed(f.Params()), unnamed(f.Results()), f.Variadic())
	}
	return types.TypeString(t, func(p *types.Package) string {
		if strings.HasPrefix(p.Path(), module) {
			return ""
		}
		return p.Name()
	})
}
