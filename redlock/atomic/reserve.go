package atomic

import (
	"context"
	_ "embed" // the script
	"errors"
	"fmt"
	"strings"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

//go:embed reserve.lua
var reserveSource string

var reserveScript = newScript("reserve", numberSource+reserveSource, "an integer in (-2^53, 2^53)", "a list of order ids",
	"a hash of order ids to quantities in [1, 2^53)")

// ReservedSuffix is appended to the key of a stock. The result is the key of a hash that maps the IDs of the orders
// reserved from this stock to their quantities; it detects repeated orders. The hash has no TTL and grows with every
// order. Delete it when the sale is over and no order can be repeated.
const ReservedSuffix = ":reserved"

// Codes of reserve.lua only.
const (
	codeRepeated = 2
	codeMissing  = 3
)

// An Order is an order to reserve with [Recipes.Reserve].
type Order struct {
	// Stock is the key of the stock, an integer that the application sets. A second key has the same name with
	// [ReservedSuffix].
	Stock string
	// Log is the key of the list of order IDs, newest first. Several stocks may share it. Programs that process the
	// orders may remove IDs from it.
	Log string
	// ID identifies the order. A repeated call uses the same ID. An order may have parts from several stocks, since
	// each stock has its own hash of IDs.
	ID string
	// Quantity is how much to take, in [1, 2^53).
	Quantity int64
}

// A Reservation is the result of [Recipes.Reserve].
type Reservation struct {
	// Left is what is left in stock after the call.
	Left int64
	// Already means that an earlier call reserved the order, and this one wrote nothing.
	Already bool
}

// Reserve takes the order's quantity from the stock and adds its ID to the log, if there is enough in stock. Otherwise
// it returns a [*ShortError] and writes nothing.
//
// A call with the ID of a reserved order changes nothing and sets Already, so a repeat after an [ErrUnknown] is safe.
// If the quantity differs, it returns a [*ConflictError]. Reserve does not recognize orders that other programs have
// only added to the log.
func (r *Recipes) Reserve(ctx context.Context, order Order) (Reservation, error) {
	if err := order.validate(ctx, r.sharded); err != nil {
		return Reservation{}, err
	}
	read := func(answer reply) (Reservation, error) { return answer.reserved(order) }
	return run(ctx, r, reserveScript, read, order.keys(), order.ID, order.Quantity)
}

func (o Order) keys() []string { return []string{o.Stock, o.Log, o.Stock + ReservedSuffix} }

// validate returns an error that lists every invalid field.
func (o Order) validate(ctx context.Context, sharded bool) error {
	errs := []error{
		layer.CheckContext(ctx),
		checkKey("stock", o.Stock),
		checkKey("log", o.Log),
		o.validateLog(),
		o.validateID(),
		checkCount("quantity", o.Quantity),
	}
	if sharded && o.Stock != "" && o.Log != "" {
		errs = append(errs, redisscript.CheckSlot(o.keys()...))
	}
	return configError(errs...)
}

// validateLog checks that the log is not one of the stock's own keys.
func (o Order) validateLog() error {
	if o.Log != "" && (o.Log == o.Stock || o.Log == o.Stock+ReservedSuffix) {
		return fmt.Errorf("the log key %.64q is one of the stock's own keys", o.Log)
	}
	return nil
}

func (o Order) validateID() error {
	if o.ID == "" {
		return errors.New("the order id is empty")
	}
	return checkLength("order id", o.ID, MaxIDBytes)
}

func (r reply) reserved(o Order) (Reservation, error) {
	switch {
	case r.is(codeYes, 1) && r.numbers[0] >= 0:
		return Reservation{Left: r.numbers[0]}, nil
	case r.is(codeNo, 1) && r.numbers[0] < o.Quantity:
		return Reservation{}, &ShortError{Stock: strings.Clone(o.Stock), Quantity: o.Quantity, Left: r.numbers[0]}
	case r.is(codeMissing, 0):
		return Reservation{}, &ShortError{Stock: strings.Clone(o.Stock), Quantity: o.Quantity, Missing: true}
	case r.is(codeRepeated, 2) && r.numbers[1] != o.Quantity:
		return Reservation{}, &ConflictError{ID: strings.Clone(o.ID), Reserved: r.numbers[1], Quantity: o.Quantity}
	case r.is(codeRepeated, 2):
		return Reservation{Left: r.numbers[0], Already: true}, nil
	}
	return Reservation{}, r.unexpected()
}
