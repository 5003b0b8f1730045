// Package api finds breaking API changes between two versions of this project: names that are gone or have another type,
// and fields with another name in JSON.
package api

import (
	"fmt"
	"go/types"
	"reflect"
	"slices"
	"strings"
)

// Missing returns the changes in the newer version that would break programs written for the older version.
func Missing(older, newer *Version) []string {
	c := comparison{newer: newer, aliases: make(map[*types.TypeName]*types.TypeName)}
	var exported []types.Object
	for _, pkg := range older.exported {
		for _, name := range pkg.Scope().Names() {
			if object := pkg.Scope().Lookup(name); object.Exported() {
				exported = append(exported, object)
				c.learn(object)
			}
		}
	}
	for _, object := range exported {
		c.object(object.Pkg().Path()+"."+object.Name(), object, c.successor(object))
	}
	return slices.Compact(c.missing)
}

// A comparison checks that the newer version has everything that the older one exports. Its methods take a name for
// messages, the old declaration and the new one.
type comparison struct {
	newer   *Version
	aliases map[*types.TypeName]*types.TypeName // by which users name hidden types
	sealed  []*types.TypeName                   // the interfaces that only the project can implement
	missing []string
}

// learn notes the aliases and the sealed interfaces of the older version.
func (c *comparison) learn(object types.Object) {
	name, isType := object.(*types.TypeName)
	named, isNamed := types.Unalias(object.Type()).(*types.Named)
	if !isType || !isNamed {
		return
	}
	if isHidden(named.Obj()) {
		c.aliases[named.Obj()] = name
	}
	if isSealed(named) && named.TypeParams().Len() == 0 {
		c.sealed = append(c.sealed, name)
	}
}

// successor returns the object in the newer version with the same package and name, or nil.
func (c *comparison) successor(object types.Object) types.Object {
	if object.Pkg() == nil { // error or comparable
		return object
	}
	pkg, err := c.newer.Import(object.Pkg().Path())
	if err != nil {
		return nil // the whole package is gone
	}
	return pkg.Scope().Lookup(object.Name())
}

// require reports what is wrong unless ok, and returns ok.
func (c *comparison) require(ok bool, wrong string, args ...any) bool {
	if !ok {
		c.missing = append(c.missing, fmt.Sprintf(wrong, args...))
	}
	return ok
}

// same compares two types, unless no program could write the older one.
func (c *comparison) same(name string, was, is types.Type) {
	before, now := spelling(c.olderName).of(was), spelling(newerName).of(is)
	c.require(before == now || strings.Contains(before, hidden), "%s is %s, and was %s", name, now, before)
}

func (c *comparison) object(name string, was, is types.Object) {
	if !c.require(is != nil, "%s is gone", name) {
		return
	}
	_, wasFunc := was.(*types.Func) // a variable can be called, too
	_, isVar := is.(*types.Var)
	if !c.require(reflect.TypeOf(was) == reflect.TypeOf(is) || wasFunc && isVar, "%s has become %v", name, is) {
		return
	}
	before, now := typeParams(was), typeParams(is)
	if c.require(before.Len() == now.Len(), "%s has %d type parameters, and had %d", name, now.Len(), before.Len()) {
		for i := range before.Len() {
			c.same("a constraint of "+name, before.At(i).Constraint(), now.At(i).Constraint())
		}
	}
	if t, isType := was.(*types.TypeName); isType {
		c.definition(name, was.Type(), is.Type())
		if !t.IsAlias() { // wherever it is defined now, this is its name
			return
		}
	}
	c.same(name, was.Type(), is.Type())
	if was, isConst := was.(*types.Const); isConst {
		c.value(name, was, is.(*types.Const))
	}
}

// typeParams returns the type parameters with which a function or a type is declared.
func typeParams(object types.Object) *types.TypeParamList {
	_, isVar := object.(*types.Var)
	if generic, is := object.Type().(interface{ TypeParams() *types.TypeParamList }); is && !isVar {
		return generic.TypeParams()
	}
	return nil
}

// value compares the values of constants, because defaults are documented. The values of an enumeration may change.
func (c *comparison) value(name string, was, is *types.Const) {
	if named, ok := types.Unalias(was.Type()).(*types.Named); ok && c.public(named.Obj()).Pkg() == was.Pkg() {
		return
	}
	before, now := was.Val(), is.Val()
	c.require(before.ExactString() == now.ExactString(), "%s is %v, and was %v", name, now, before)
}

// definition compares all that users can do with a type.
func (c *comparison) definition(name string, was, is types.Type) {
	if structure, ok := was.Underlying().(*types.Struct); ok {
		if _, still := is.Underlying().(*types.Struct); c.require(still, "%s is no struct any more", name) {
			c.fields(name, structure, was, is)
		}
	} else if !isSealed(was) { // users convert it, or implement it
		c.same("the definition of "+name, was.Underlying(), is.Underlying())
	}
	c.methods(name, was, is)
	c.options(name, was, is)
	c.options("*"+name, types.NewPointer(was), types.NewPointer(is))
}

// methods compares the methods of a type, also promoted ones.
func (c *comparison) methods(name string, was, is types.Type) {
	values, all := types.NewMethodSet(was), types.NewMethodSet(types.NewPointer(was))
	if types.IsInterface(was) {
		all = values
	}
	for method := range all.Methods() {
		f := method.Obj()
		// If others need a pointer, users have one, and a promoted method may become the type's own.
		pointer := len(method.Index()) > 1 && all.Len() > values.Len() || values.Lookup(f.Pkg(), f.Name()) == nil
		now, _, _ := types.LookupFieldOrMethod(is, pointer, nil, f.Name())
		if f.Exported() && c.require(now != nil, "%s.%s is gone, or needs a pointer", name, f.Name()) {
			c.same(name+"."+f.Name(), f.Type(), now.Type())
		}
	}
}

// fields compares the fields of s, which is a type's struct or is embedded in it. Only a struct with exported fields must
// stay comparable, because users handle other structs by pointer.
func (c *comparison) fields(name string, s *types.Struct, was, is types.Type) {
	for field := range s.Fields() {
		if inner, ok := field.Type().Underlying().(*types.Struct); ok && field.Embedded() {
			c.fields(name, inner, was, is)
		}
		found, before, _ := types.LookupFieldOrMethod(was, true, nil, field.Name())
		if found != field { // unexported, or shadowed
			continue
		}
		full := name + "." + field.Name()
		found, now, _ := types.LookupFieldOrMethod(is, true, nil, field.Name())
		if _, isField := found.(*types.Var); !c.require(isField, "%s is gone", full) {
			continue
		}
		c.same(full, field.Type(), found.Type())
		if len(before) == 1 && c.require(len(now) == 1, "%s is promoted, so that literals cannot set it", full) {
			called, calledNow := nameInJSON(was, before[0]), nameInJSON(is, now[0])
			c.require(called == calledNow, "%s is called %q in JSON, and was %q", full, calledNow, called)
			c.require(types.Comparable(is) || !types.Comparable(was), "%s cannot be compared", name)
		}
	}
}

// nameInJSON returns the name that the tag of a field gives it.
func nameInJSON(structure types.Type, field int) string {
	called, _, _ := strings.Cut(reflect.StructTag(structure.Underlying().(*types.Struct).Tag(field)).Get("json"), ",")
	return called
}

// options requires a type to implement the sealed interfaces that it did, as an option is passed to a call.
func (c *comparison) options(name string, was, is types.Type) {
	for _, face := range c.sealed {
		if now := c.successor(face); now != nil && types.AssignableTo(was, face.Type()) {
			c.require(types.AssignableTo(is, now.Type()), "%s does not implement %s", name, face.Name())
		}
	}
}

// isSealed reports whether a type is an interface with unexported methods.
func isSealed(t types.Type) bool {
	face, is := t.Underlying().(*types.Interface)
	return is && slices.ContainsFunc(slices.Collect(face.Methods()), func(f *types.Func) bool { return !f.Exported() })
}
