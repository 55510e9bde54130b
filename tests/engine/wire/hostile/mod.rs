//! Gives invalid input to decoders in the test process. No decoder may panic, hang, or allocate
//! much memory only because a number in the input is large.

mod damaged;
mod decoders;
mod extreme_numbers;
mod mutated;

// `decoders.rs` is also a part of the fuzz targets, which have `table` beside it.
use super::table;
