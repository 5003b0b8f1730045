// Package must passes on errors as panics, so that a measurement only shows what is measured.
package must

// A failure is an error that ends the work of [Catch].
type failure struct{ error }

// Get returns the value, or ends the work with the error.
func Get[T any](value T, err error) T {
	Do(err)
	return value
}

// Do ends the work if there is an error.
func Do(err error) {
	if err != nil {
		panic(failure{err})
	}
}

// Catch returns the error that ends work, if there is one. A crash is none: it ends the program.
func Catch(work func()) (err error) {
	defer func() {
		switch failed := recover().(type) {
		case nil:
		case failure:
			err = failed.error
		default:
			panic(failed)
		}
	}()
	work()
	return nil
}
