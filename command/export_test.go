package command

import "reflect"

// EveryCommand holds at least one example of each command.
var EveryCommand = everyCommand

// KeyFields returns the keys that appear in the fields of c, whether c declares them or not.
func KeyFields(c Command) []string { return keyFields(reflect.ValueOf(c)) }

// EveryResult holds an example of each form of a result.
var EveryResult = everyResult

// The limits that the external tests need.
const VerbEnd, MaxTokenName = verbEnd, maxTokenName
