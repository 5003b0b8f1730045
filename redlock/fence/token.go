package fence

import (
	"errors"
	"fmt"
	"strconv"
)

// MaxToken is the largest token. A float64 represents it and all smaller integers exactly.
const MaxToken uint64 = 1<<53 - 1

// ErrBadToken means that a value is not a valid token, so nothing was checked. Fix the program. The usual cause is a
// lease without a token, which has the number 0.
var ErrBadToken = errors.New("fence: invalid fencing token")

// ParseToken parses a token as it is written in headers, JSON strings and scripts: decimal digits without sign, space
// or leading zero, for a number from 1 to [MaxToken]. The error for any other text is an [ErrBadToken].
func ParseToken(text string) (uint64, error) {
	if text == "" {
		return 0, fmt.Errorf("%w: it is empty", ErrBadToken)
	}
	token, err := strconv.ParseUint(text, 10, 64)
	if err != nil || FormatToken(token) != text {
		return 0, fmt.Errorf("%w: %.32q is not a plain decimal number", ErrBadToken, text)
	}
	return token, validateToken(token)
}

// FormatToken returns a token in the format of [ParseToken]. It does not validate the token.
func FormatToken(token uint64) string { return strconv.FormatUint(token, 10) }

func validateToken(token uint64) error {
	switch {
	case token == 0:
		return fmt.Errorf("%w: 0 means that the lease has no token, as with WithShared or WithoutToken", ErrBadToken)
	case token > MaxToken:
		return fmt.Errorf("%w: %d is over %d", ErrBadToken, token, MaxToken)
	}
	return nil
}
