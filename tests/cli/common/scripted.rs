//! A server whose responses a test computes.

use std::io::Write;
use std::net::TcpListener;
use std::thread;

use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::ext::FieldList;

use crate::support::connection::read_frame;

/// Starts a server, and returns its address. `respond` gets each request with that address.
pub fn serve(respond: impl Fn(&Frame, &str) -> Response + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let respond = respond.clone();
            thread::spawn(move || {
                while let Ok(request) = read_frame(&mut stream) {
                    let mut bytes = Vec::new();
                    respond(&request, &address.to_string()).encode(&request, &mut bytes);
                    drop(stream.write_all(&bytes));
                }
            });
        }
    });
    address.to_string()
}

pub fn with_numbers(reply: Response, numbers: &[(&str, i64)]) -> Response {
    let mut fields = FieldList::default();
    for (name, number) in numbers {
        fields.set((*name).to_owned(), number.to_string());
    }
    reply.and_fields(fields)
}
