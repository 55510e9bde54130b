//! Names the folders of topics. Windows forbids some characters, and reserves the names of devices.
//!
//! A folder has the name of its topic if it can, as in Apache's store. Otherwise, `#` and two hexadecimal digits
//! stand for a character. No topic has a `#` in its name.

use std::borrow::Cow;
use std::path::{Path, PathBuf};

const FORBIDDEN: &str = r#"<>:"/\|?*"#;
const DEVICES: [&str; 4] = ["CON", "PRN", "AUX", "NUL"];
/// These are followed by a digit.
const NUMBERED_DEVICES: [&str; 2] = ["COM", "LPT"];

pub fn folder_for(parent: &Path, name: &str) -> PathBuf {
    let mut folder = String::new();
    for (at, letter) in name.char_indices() {
        if letter.is_ascii_control() || FORBIDDEN.contains(letter) || (at == 0 && is_device(name)) {
            folder.push_str(&format!("#{:02X}", letter as u8));
        } else {
            folder.push(letter);
        }
    }
    parent.join(folder)
}

fn is_device(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let without_digit = name.strip_suffix(|letter: char| letter.is_ascii_digit());
    DEVICES.contains(&name.as_str())
        || without_digit.is_some_and(|stem| NUMBERED_DEVICES.contains(&stem))
}

pub fn name_of_folder(folder: &str) -> Cow<'_, str> {
    let Some((first, rest)) = folder.split_once('#') else { return folder.into() };
    let mut name = first.to_owned();
    for part in rest.split('#') {
        let code = part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok());
        let Some(code) = code else { return folder.into() };
        name.push(code.into());
        name.push_str(&part[2..]);
    }
    name.into()
}
