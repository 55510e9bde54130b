//! Creates the configuration files that manuals expect in `conf/`. The image has the same files.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

macro_rules! files {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("conf/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = files![
    "2m-2s-async/broker-a-s.properties",
    "2m-2s-async/broker-a.properties",
    "2m-2s-async/broker-b-s.properties",
    "2m-2s-async/broker-b.properties",
    "2m-2s-sync/broker-a-s.properties",
    "2m-2s-sync/broker-a.properties",
    "2m-2s-sync/broker-b-s.properties",
    "2m-2s-sync/broker-b.properties",
    "2m-noslave/broker-a.properties",
    "2m-noslave/broker-b.properties",
    "2m-noslave/broker-trace.properties",
    "broker.conf",
    "controller/controller-standalone.conf",
    "controller/quick-start/broker-n0.conf",
    "controller/quick-start/broker-n1.conf",
    "controller/quick-start/namesrv.conf",
    "dledger/broker-n0.conf",
    "dledger/broker-n1.conf",
    "dledger/broker-n2.conf",
    "rmq-proxy.json",
];

/// Creates the files that `folder` lacks. Returns their number.
pub fn complete(folder: &Path) -> io::Result<usize> {
    let mut created = 0;
    for (name, text) in FILES {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        match File::create_new(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
            file => file?.write_all(text.as_bytes())?,
        }
        created += 1;
    }
    Ok(created)
}
