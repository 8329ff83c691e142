package journal

// RollCallName is the file that an idle writer looks for.
const RollCallName = rollCallName
