//! The programs that the documentation of version 0.1.4 shows. They must compile as they are.
#![allow(dead_code, reason = "the examples are only compiled, so nothing calls their `main`")]
#![allow(unused_variables, reason = "a hidden line of the first page replaces a variable")]

mod administration;
mod front_page;
mod hello;
mod ordered;
mod sending;
mod transactions;
