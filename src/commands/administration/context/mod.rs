//! `rmq context`: commands that show and change the saved contexts.

pub mod add;
pub mod list;
pub mod remove;
pub mod show;
pub mod switch;
