// Package page tests the web UI the way that people use it: chromedp drives Chromium against the
// three-site cluster of `holdfast dev`. The package is a separate module, so that Holdfast does not
// depend on chromedp, and it uses Holdfast only from the outside. See the make targets page-test,
// page-test-all and pictures.
package page
