//! Runs a console for a cluster, and asks it as a browser without a script does.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;

use crate::outcomes::cluster::RelayedCluster;
use crate::support::node_process::NodeProcess;

pub struct Console {
    _process: NodeProcess,
    address: String,
}

pub struct Page {
    pub status: u16,
    pub html: String,
}

impl Console {
    pub fn of(cluster: &RelayedCluster) -> Self {
        let mut process =
            NodeProcess::spawn(cluster.command("console --port 0").stdout(Stdio::piped()));
        let mut line = String::new();
        BufReader::new(process.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let (_, address) = line.trim().split_once("http://").expect("an address");
        Self { address: address.to_owned(), _process: process }
    }

    pub fn get(&self, address: &str) -> Page {
        self.ask("GET", address, "")
    }

    /// Confirms a `preview`, and types the name that it asks for.
    pub fn confirm(&self, preview: &Page) -> Page {
        let (_, dialog) = preview.html.split_once("id=\"change\"").expect("a dialog");
        let mut fields = Vec::new();
        for input in all_between(dialog, "<input type=\"hidden\" name=\"", "\">") {
            let (name, value) = input.split_once("\" value=\"").unwrap_or((input, ""));
            fields.push(format!("{name}={value}"));
        }
        fields.extend(all_between(dialog, "Type “", "”").map(|name| format!("confirmed={name}")));
        let path = all_between(dialog, "action=\"", "\"").next().expect("a form");
        self.ask("POST", path, &fields.join("&"))
    }

    fn ask(&self, method: &str, path: &str, form: &str) -> Page {
        let Self { address, .. } = self;
        let mut connection = TcpStream::connect(address).unwrap();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {address}\r\nOrigin: http://{address}\r\n\
             Accept: text/html\r\nContent-Type: application/x-www-form-urlencoded\r\n\
             Connection: close\r\nContent-Length: {}\r\n\r\n{form}",
            form.len()
        );
        connection.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        let (head, html) = response.split_once("\r\n\r\n").unwrap();
        Page { status: head[9..12].parse().unwrap(), html: html.to_owned() }
    }
}

impl Page {
    /// The text of the dialog.
    pub fn dialog(&self) -> String {
        without_tags(
            self.html
                .split_once("<section class=\"card\" id=\"change\">")
                .map_or(&self.html, |(_, dialog)| dialog),
        )
    }
}

/// Each text between `start` and the next `end`.
pub fn all_between<'t>(
    text: &'t str,
    start: &'t str,
    end: &'t str,
) -> impl Iterator<Item = &'t str> {
    text.split(start).skip(1).filter_map(move |rest| Some(rest.split_once(end)?.0))
}

pub fn without_tags(html: &str) -> String {
    let texts = html.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text));
    Vec::from_iter(texts.flat_map(str::split_whitespace)).join(" ")
}
