//! Sets the options of the linker for the binary.

use std::env;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let target = env::var("TARGET").unwrap_or_default();
    // The tests start thousands of commands. At a fixed address, the loader need not relocate the
    // 350,000 pointers of an unoptimised binary at each start.
    if env::var("OPT_LEVEL").as_deref() == Ok("0") && target == "x86_64-unknown-linux-gnu" {
        println!("cargo:rustc-link-arg-bins=-no-pie");
    }
    // Windows gives the main thread 1 MiB of stack, and Linux 8 MiB.
    if target.ends_with("-windows-msvc") {
        println!("cargo:rustc-link-arg-bins=/STACK:8388608");
    } else if target.ends_with("-windows-gnu") {
        println!("cargo:rustc-link-arg-bins=-Wl,--stack,8388608");
    }
}
