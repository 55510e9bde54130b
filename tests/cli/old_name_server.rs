//! Tests commands with a name server like that of Apache 4, which never answers a request that it does not know.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{self, Sender};
use std::thread;

use rmq::engine::remoting::frame::Frame;

use crate::world::World;

const KNOWN_TO_APACHE: [i32; 20] = [
    100, 101, 102, 103, 104, 105, 106, 205, 206, 216, 219, 224, 304, 311, 312, 313, 318, 319, 322,
    327,
];

/// Passes on the frames of `from`, as `change` leaves them, until a side closes.
fn relay(
    mut from: TcpStream,
    mut to: TcpStream,
    change: impl Fn(Vec<u8>) -> Option<Vec<u8>> + Send + 'static,
) {
    thread::spawn(move || {
        let mut pass_one = || -> io::Result<()> {
            let mut len = [0; 4];
            from.read_exact(&mut len)?;
            let mut frame = vec![0; u32::from_be_bytes(len) as usize];
            from.read_exact(&mut frame)?;
            change(frame).map_or(Ok(()), |frame| to.write_all(&[&len[..], &frame].concat()))
        };
        while pass_one().is_ok() {}
        drop(to.shutdown(Shutdown::Both));
    });
}

/// Takes the signs of rmq out of an answer: the order of its settings, the absent masters and its abilities.
fn disguised(mut answer: Vec<u8>) -> Option<Vec<u8>> {
    for key in [&b"orderMessageEnable="[..], b"absentMasters", b"rmqAbilities"] {
        if let Some(at) = answer.windows(key.len()).position(|text| text == key) {
            answer[at] = b'#';
        }
    }
    Some(answer)
}

/// Returns the address of a relay to the name server `real`. It reports the codes that it drops.
pub fn old_name_server(real: String, dropped: Sender<i32>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&real).unwrap();
            relay(server.try_clone().unwrap(), client.try_clone().unwrap(), disguised);
            let dropped = dropped.clone();
            relay(client, server, move |request| {
                let code = Frame::decode(request.clone().into()).unwrap().code;
                if KNOWN_TO_APACHE.contains(&code) {
                    return Some(request);
                }
                dropped.send(code).unwrap();
                None
            });
        }
    });
    address
}

#[test]
fn no_command_sends_a_request_that_the_name_server_would_leave_unanswered() {
    let world = World::with_cluster();
    let (dropped, codes) = mpsc::channel();
    let address = old_name_server(world.namesrv(), dropped);
    for line in [
        "cluster health",
        "cluster list",
        "topic create Orders",
        "group create billing",
        "produce Orders hello",
        "group lag billing",
        "cluster align --dry-run",
        "doctor --rule broker-vanished",
        "group delete billing --yes",
        "topic delete Orders --yes",
    ] {
        let result = world.tried(&format!("{line} -n {address}"));
        assert_eq!(codes.try_recv().ok(), None, "{line}");
        result.unwrap();
    }
}
