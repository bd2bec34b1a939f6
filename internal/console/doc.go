// Package console serves the console: a page that shows the cluster, its keys, leases and users
// in a browser. The page is static. It calls the JSON gateway of its member with the token of the
// logged-in user, so it has no rights of its own.
//
// The page is in assets/, as ES modules without a build step. assets/app.js is the entry point;
// each view has a module view-*.js. test/console opens all views in Chromium.
package console
