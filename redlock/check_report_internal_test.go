package redlock

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/internal/doctor"
)

// A field that is added to the types of package doctor must also reach the public report.
func TestNewCheckReport_CopiesEveryField(t *testing.T) {
	var from doctor.CheckReport
	fillExported(reflect.ValueOf(&from).Elem(), new(int))
	got, want := exportedValues(reflect.ValueOf(newCheckReport(from))), exportedValues(reflect.ValueOf(from))
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the public report is\n%v\nwant\n%v", got, want)
	}
}

// fillExported recursively sets all exported fields of v to nonzero values. Each field gets a different value, except for
// bools, which are all true.
func fillExported(v reflect.Value, counter *int) {
	*counter++
	switch v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fillExported(value, counter)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillExported(v.Index(0), counter)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillExported(v.Elem(), counter)
	case reflect.Interface:
		v.Set(reflect.ValueOf(fmt.Errorf("error %d", *counter)))
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(*counter).Convert(v.Type()))
	}
}

// exportedValues converts the exported contents of v to maps and strings, so that values of two different struct types
// with the same fields can be compared.
func exportedValues(v reflect.Value) any {
	switch v.Kind() {
	case reflect.Struct:
		fields := make(map[string]any)
		for field, value := range v.Fields() {
			if field.IsExported() {
				fields[field.Name] = exportedValues(value)
			}
		}
		return fields
	case reflect.Slice:
		return exportedValues(v.Index(0))
	case reflect.Pointer:
		return exportedValues(v.Elem())
	default:
		return fmt.Sprintf("%#v", v)
	}
}
