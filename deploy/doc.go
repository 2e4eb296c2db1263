// Package deploy holds the files that run Carillon on real machines, and the tests that show that they work.
// docs/operations/install.md tells users how to use them.
//
//	Dockerfile, build-image.sh  the container image
//	roots                       writes the binary's built-in root certificates to a file, and reports when they are old
//	compose.yaml                three nodes on a private network, published on loopback
//	carillon.service            a systemd unit; the settings of each machine are in /etc/carillon/node.env
//	proxy                       examples for nginx and HAProxy
//	package                     the deb, rpm and tar.gz packages
//	helm, keda.yaml             Kubernetes
//	monitoring                  alert rules and a Grafana dashboard
//	tools                       the tests of the last three, in a separate module
//	local-cluster.sh            three server processes on loopback, for "make cluster"
//	with-cluster.sh             runs a command beside three secured servers, for the tests of the SDKs and the web UI
//
// # Invariants
//
//   - Tests run the image, the Compose file and the unit's command line. A test that needs Docker says so when there
//     is no engine.
//   - A node needs up to 10 s to transfer its leaderships, so a stop gets longer: 15 s in Compose and 20 s in systemd.
//   - Nothing listens beyond loopback or the Compose network unless the user asks for it.
//
// # Decisions
//
// The image is built from scratch, so there is no distribution to patch. The cost is that it has no shell, and that its
// health check has to be "carillon cluster status".
//
// The image has the root certificates in the usual Linux location, although the binary has them built in. That way a
// private CA, in /etc/ssl/certs or named by SSL_CERT_FILE, is added to them. The cost is that a file cannot restrict a
// root to certificates issued before some date.
//
// The unit runs as a dynamic user that can write only its state directory. The cost is that reading that directory
// needs root, and that the user can own no keys. So the packages add a group through which it reads /etc/carillon.
// systemd's credentials would be copied once at the start, and a renewed certificate would need a restart.
package deploy
