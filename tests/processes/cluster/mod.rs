//! Tests local clusters: how they are planned, and how their processes are started and stopped.

mod life;
mod plan;
mod stand_in;
