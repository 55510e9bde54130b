"""The modules of `benches/figures/run`."""
