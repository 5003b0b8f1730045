package api

import (
	"cmp"
	"fmt"
	"go/types"
	"iter"
	"strings"
)

// A spelling writes types so that identical ones have the same text: without aliases, and without the names of
// parameters. The func gives the name of a defined type.
type spelling func(*types.TypeName) string

func (s spelling) of(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if t.TypeArgs().Len() > 0 {
			return s(t.Obj()) + "[" + list(t.TypeArgs().Types(), s.of) + "]"
		}
		return s(t.Obj())
	case *types.TypeParam:
		return fmt.Sprint("T", t.Index())
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte is uint8
	case *types.Pointer:
		return "*" + s.of(t.Elem())
	case *types.Slice:
		return "[]" + s.of(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), s.of(t.Elem()))
	case *types.Map:
		return fmt.Sprintf("map[%s]%s", s.of(t.Key()), s.of(t.Elem()))
	case *types.Chan:
		return map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + s.of(t.Elem())
	case *types.Signature:
		return s.signature(t)
	case *types.Struct:
		return s.structure(t)
	case *types.Interface:
		if t.IsMethodSet() {
			return "interface{" + list(t.Methods(), func(f *types.Func) string { return f.Name() + " " + s.of(f.Type()) }) + "}"
		}
	}
	return t.String() // a constraint
}

func (s spelling) signature(t *types.Signature) string {
	variable := func(v *types.Var) string { return s.of(v.Type()) }
	params := list(t.Params().Variables(), variable)
	if t.Variadic() {
		params += "..."
	}
	return "func(" + params + ") (" + list(t.Results().Variables(), variable) + ")"
}

// structure also writes the tags, and which fields are embedded: both belong to the type, and decide its JSON.
func (s spelling) structure(t *types.Struct) string {
	fields := make([]string, t.NumFields())
	for i := range fields {
		f := t.Field(i)
		fields[i] = fmt.Sprintf("%s %s %q", f.Name(), s.of(f.Type()), t.Tag(i))
		if f.Embedded() {
			fields[i] = "embedded " + fields[i]
		}
	}
	return "struct{" + strings.Join(fields, ", ") + "}"
}

func list[T any](all iter.Seq[T], text func(T) string) string {
	var texts []string
	for one := range all {
		texts = append(texts, text(one))
	}
	return strings.Join(texts, ", ")
}

// hidden stands for the name of a type that a program cannot write.
const hidden = "?"

func isHidden(t *types.TypeName) bool {
	return t.Pkg() != nil && (!t.Exported() || strings.Contains(t.Pkg().Path()+"/", "/internal/"))
}

// public returns the name by which users know a type of the older version.
func (c *comparison) public(t *types.TypeName) *types.TypeName { return cmp.Or(c.aliases[t], t) }

// olderName returns the name that a type of the older version has in the newer one, where it may have moved and left an
// alias.
func (c *comparison) olderName(t *types.TypeName) string {
	if t = c.public(t); isHidden(t) {
		return hidden
	}
	if now := c.successor(t); now != nil {
		if named, is := types.Unalias(now.Type()).(*types.Named); is {
			t = named.Obj()
		}
	}
	return newerName(t)
}

func newerName(t *types.TypeName) string {
	if t.Pkg() == nil { // error or comparable
		return t.Name()
	}
	return t.Pkg().Path() + "." + t.Name()
}
