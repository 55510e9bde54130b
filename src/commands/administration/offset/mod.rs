//! `rmq offset`: show and change the offsets of consumer groups.

pub mod clone;
mod queue_move;
mod received;
pub mod reset;
pub mod show;
pub mod skip;

pub mod moves;
mod new_group;
mod saved;
