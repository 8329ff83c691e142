package command

// EveryCommand holds at least one example of each command.
var EveryCommand = everyCommand

// EveryResult holds an example of each form of a result.
var EveryResult = everyResult

// The limits that the external tests need.
const VerbEnd, MaxTokenName = verbEnd, maxTokenName
