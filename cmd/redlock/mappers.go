package main

import (
	"reflect"

	"github.com/alecthomas/kong"
)

// kong decodes strings through package json, and splits lists rune by rune. Both replace each byte that is not valid UTF-8 with
// U+FFFD, which would turn a name or a path into another one. The mappers in this file decode strings unchanged.

// decodeString decodes a string.
func decodeString(ctx *kong.DecodeContext, target reflect.Value) error {
	token := ctx.Scan.Peek()
	if err := ctx.Scan.PopValueInto("string", target.Addr().Interface()); err != nil {
		return err
	}
	if text, is := token.Value.(string); is {
		target.SetString(text)
	}
	return nil
}

// decodeStrings decodes a []string. It handles the values of flags, and leaves positional arguments and errors to kong.
func decodeStrings(ctx *kong.DecodeContext, target reflect.Value) error {
	list, isList := listOf(ctx.Scan.Peek(), ctx.Value.Tag.Sep)
	if ctx.Value.Flag == nil || !isList {
		mappers := kong.NewRegistry().RegisterDefaults().RegisterKind(reflect.String, kong.MapperFunc(decodeString))
		return mappers.ForValue(target).Decode(ctx, target)
	}
	ctx.Scan.Pop()
	target.Set(reflect.AppendSlice(target, reflect.ValueOf(list)))
	return nil
}

// listOf returns the strings in a flag's value, which is text with separators, or a list from the settings file. isList is false
// if the token is anything else, such as the next flag.
func listOf(token kong.Token, separator rune) (list []string, isList bool) {
	switch value := token.Value.(type) {
	case string:
		for _, item := range kong.SplitEscaped(widen(value), separator) {
			list = append(list, narrow(item))
		}
		return list, token.IsValue()
	case []any:
		for _, item := range value {
			text, is := item.(string)
			if !is {
				return nil, false
			}
			list = append(list, text)
		}
		return list, true
	}
	return nil, false
}

// widen converts each byte of text to the rune with the same number.
func widen(text string) string {
	runes := make([]rune, len(text))
	for i := range runes {
		runes[i] = rune(text[i])
	}
	return string(runes)
}

// narrow is the inverse of widen.
func narrow(text string) string {
	var original []byte
	for _, r := range text {
		original = append(original, byte(r))
	}
	return string(original)
}
