package quorumtest

// LeakFreeWithReport is LeakFree with a writer for its report.
var LeakFreeWithReport = leakFree
