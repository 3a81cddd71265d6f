// Package ui serves a web page that shows a cluster and changes it, for the command skep ui. It is a
// client of a Docker API: that of skep, or of stock engines.
//
//   - model follows the cluster, and keeps a View of it,
//   - usage measures what containers use, and checkup asks for the findings of skep doctor,
//   - ondemand repeats expensive requests, such as that of skep status, while a page shows their answers,
//   - guard admits only the user's browser,
//   - pages renders views as HTML, and keeps open pages current,
//   - actions changes services, nodes and other objects, after showing what will happen,
//   - streams has the logs of services and terminals in containers.
//
// Pages are rendered from Go templates. Scripts only apply newer HTML, so all pages can be read
// without scripts.
package ui
