//! A relay that makes a name server look like that of Apache 4, which never responds to an unknown
//! request.

use std::io;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::Sender;
use std::thread;

use rmq_protocol::frame::Frame;
use rmq_protocol::request::codes::RequestCode;

const KNOWN_TO_APACHE: [RequestCode; 20] = [
    RequestCode::PutKvConfig,
    RequestCode::GetKvConfig,
    RequestCode::DeleteKvConfig,
    RequestCode::RegisterBroker,
    RequestCode::UnregisterBroker,
    RequestCode::GetRouteInfoByTopic,
    RequestCode::GetBrokerClusterInfo,
    RequestCode::WipeWritePermOfBroker,
    RequestCode::GetAllTopicListFromNameserver,
    RequestCode::DeleteTopicInNamesrv,
    RequestCode::GetKvListByNamespace,
    RequestCode::GetTopicsByCluster,
    RequestCode::GetSystemTopicListFromNs,
    RequestCode::GetUnitTopicList,
    RequestCode::GetHasUnitSubTopicList,
    RequestCode::GetHasUnitSubUnUnitTopicList,
    RequestCode::UpdateNamesrvConfig,
    RequestCode::GetNamesrvConfig,
    RequestCode::QueryDataVersion,
    RequestCode::AddWritePermOfBroker,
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

/// Takes the signs of rmq out of a response: the absent masters and its abilities.
fn disguised(mut response: Vec<u8>) -> Option<Vec<u8>> {
    for key in [&b"absentMasters"[..], b"rmqAbilities"] {
        if let Some(at) = response.windows(key.len()).position(|text| text == key) {
            response[at] = b'#';
        }
    }
    Some(response)
}

/// Returns the address of a relay to the name server `real`. It reports the codes that it drops.
pub fn old_name_server(real: String, dropped: Sender<RequestCode>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&real).unwrap();
            relay(server.try_clone().unwrap(), client.try_clone().unwrap(), disguised);
            let dropped = dropped.clone();
            relay(client, server, move |request| {
                let code = Frame::decode(request.clone().into()).unwrap().request_code();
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
