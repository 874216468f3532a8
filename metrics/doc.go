// Package metrics exports Prometheus metrics of daemons, proxies and group proxies, for any program
// that uses them:
//
//	reg := prometheus.NewRegistry()
//	served, err := metrics.NewServer(reg, metrics.Options{})
//	...
//	d, err := core.Listen(":7000", core.DaemonOptions{Observer: served})
//	http.Handle("/metrics", promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))
//
// For a client, pass [NewClient] as core.ProxyOptions.Observer, or [NewFailover] as
// failover.Options.Observer.  [RegisterProcess] adds the metrics of the Go runtime.
//
// Nothing here is global: metrics go only to the Registerer that is passed in.  One observer serves
// any number of daemons or proxies.  To tell those of one program apart, give each its own, with
// prometheus.WrapRegistererWith and a label.
//
// All names begin with "pyro_".  docs/reference/alerts.md lists them.
//
// Cardinality is bounded: objects and methods after the first Options.MaxMethods pairs are counted
// together as "other", and object ids that Pyro generated ("obj_" and 32 digits) as "obj_*".  Names
// that only a client supplies never become labels.  Reads of attributes, writes of attributes and
// batches count as the methods "__getattr__", "__setattr__" and "__batch__".  Stream items and pings
// do not count as calls, and a one-way call is "ok" once it is sent.
package metrics
