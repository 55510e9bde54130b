//! Checks the texts of other crates against the table of commands, which only this crate has.

mod console_pages;
mod doctor_fixes;
mod help;
