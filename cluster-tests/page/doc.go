// Package page tests the web page as people use it: chromedp drives Chromium against the three sites
// of `holdfast dev`. It is a module of its own, so that the program does not depend on chromedp, and
// knows the program from outside only. See the targets page-test, page-test-all and pictures.
package page
