// Package tools pins Helm and nFPM, and tests with them the chart, the packages and the monitoring: make shipping.
// It is a module of its own, so that the product does not depend on them.
package tools
