// Package ui is the web page of a control node, below /ui/.
//
// It promises:
//   - A person sees and does what their API key or session may see and do: every view is made
//     of RPCs in that person's name, which pass the same checks as any other (package
//     apiserver). This package decides nothing about who may do what.
//   - Nothing is loaded from elsewhere, and no script but page.js runs. Names, reasons and logs
//     of users are shown as text.
//   - Each view has an address that can be sent to a colleague, and shows the present state
//     without JavaScript. page.js only keeps it up to date.
//   - A request of another site's page changes nothing.
//
// It keeps no state: the session is a cookie with the token.
//
// The server sends HTML, also for live changes, so the browser needs no copy of the API.
package ui
