package cli

// newerFilesHelp is the part of the help that the commands that write keys to files share.
const newerFilesHelp = `If the keys may be older than the existing files, and no leader can confirm them,
nothing is written unless --stale is set.`
