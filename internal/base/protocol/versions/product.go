package versions

// Product is the version of this source, as PEP 440 spells it.  pyro_cluster.__version__ is the same, and the
// Makefile names the packages after it.
const Product = "0.11.0.dev0"
