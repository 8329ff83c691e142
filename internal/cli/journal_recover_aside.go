package cli

// asideStart is how every line of a set-aside file begins.
const asideStart = `{"revision":`
