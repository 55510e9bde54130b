//! The answers of each table to the questions of the registry.

mod access;
mod delay;
mod filters;
mod offsets;
mod versioned;
