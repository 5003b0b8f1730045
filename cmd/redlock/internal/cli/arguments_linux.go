package cli

import (
	"strings"
	"unsafe"
)

// MaskPasswords returns a copy of args, and overwrites the passwords in the original strings with asterisks, so that the
// process list does not show them. args must come from os.Args.
func MaskPasswords(args []string) []string {
	own := make([]string, len(args))
	for i, arg := range args {
		own[i] = strings.Clone(arg)
		// The Go runtime does not copy os.Args, so arg points into the writable memory that the kernel shows in the process
		// list.
		shown := unsafe.Slice(unsafe.StringData(arg), len(arg))
		for _, found := range userinfo.FindAllStringIndex(own[i], -1) {
			mask(shown[found[0]+len("://") : found[1]-len("@")])
		}
		for _, found := range passwordParam.FindAllStringIndex(own[i], -1) {
			mask(shown[found[0]+len("password=") : found[1]])
		}
	}
	return own
}

func mask(secret []byte) {
	for i := range secret {
		secret[i] = '*'
	}
}
