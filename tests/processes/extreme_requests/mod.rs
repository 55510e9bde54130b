//! Sends every request code with extreme numbers and names to a broker process and a name server
//! process. The two processes must not abort, panic, or keep the memory of the requests. They must
//! serve other clients meanwhile, and must be able to start again with the files that they wrote.
//!
//! A short run sends a fixed sample: each request and setting gets one of the numbers, and one of
//! its texts is 64 KiB long. `RMQ_EXTREMES=20` sends all combinations, the numbers 20 times, and
//! names of 16 MiB.

mod nodes;
mod requests;

use nodes::BrokerAndNameServer;
use requests::{LONGEST_NAME, NUMBERS, Template};
use rmq_broker::config::keys::BrokerConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::config_keys::When;

use crate::support::node_process::ON_ANY_DISK;
use crate::support::runs::number;

/// How much of the possible input a run sends.
#[derive(Clone, Copy)]
enum Extent {
    Sample,
    All { rounds: usize },
}

impl Extent {
    /// Returns the numbers for the request or setting with this `index`.
    fn numbers(self, index: usize) -> &'static [i64] {
        match self {
            Self::Sample => std::slice::from_ref(&NUMBERS[index % NUMBERS.len()]),
            Self::All { .. } => &NUMBERS,
        }
    }

    fn rounds(self) -> usize {
        match self {
            Self::Sample => 1,
            Self::All { rounds } => rounds,
        }
    }

    fn long_names(self, template: &Template) -> impl Iterator<Item = Request> {
        match self {
            Self::Sample => template.with_long_names(64 * 1024).take(1),
            Self::All { .. } => template.with_long_names(LONGEST_NAME).take(usize::MAX),
        }
    }
}

#[test]
fn extreme_requests_harm_neither_node() {
    let extent = match number("RMQ_EXTREMES") {
        Some(rounds) => Extent::All { rounds: rounds as usize },
        None => Extent::Sample,
    };
    let templates = requests::templates();
    let mut nodes = BrokerAndNameServer::start();
    nodes.serve("Before");
    let before = nodes.memory();
    let mut sent = 0;
    let mut accepted = 0;
    for number in std::iter::repeat_n(NUMBERS, extent.rounds()).flatten() {
        // Later requests refer to the topic and the group as earlier ones have changed them.
        for (index, template) in templates.iter().enumerate() {
            if !extent.numbers(index).contains(&number) {
                continue;
            }
            let requests = template.with_number(number);
            sent += requests.len();
            accepted += nodes.bring(template.code, &requests);
        }
        nodes.serve("Between");
    }
    println!("{accepted} of {sent} requests with extreme numbers were accepted");
    assert!(accepted > sent / 4, "hardly a request was understood");
    change_settings(&mut nodes, &templates, extent);
    for template in &templates {
        for request in extent.long_names(template) {
            nodes.bring(template.code, &[request]);
        }
    }
    nodes.serve("After");
    nodes.gives_back(before);
    nodes.restart();
    nodes.serve("Restarted");
}

/// Sets each number that can be changed at run time (request 25) to extreme values, lets clients
/// send, pull and query, whatever the responses are, and restores the usual value.
fn change_settings(nodes: &mut BrokerAndNameServer, templates: &[Template], extent: Extent) {
    use RequestCode::{ConsumerSendMsgBack, PullMessage, QueryMessage, SendMessageV2};
    let codes = [SendMessageV2, PullMessage, QueryMessage, ConsumerSendMsgBack];
    let traffic = templates.iter().filter(|template| codes.contains(&template.code));
    let traffic: Vec<Request> = traffic.map(Template::usual).collect();
    let mut usual = BrokerConfig::default();
    for setting in ON_ANY_DISK {
        let (key, value) = setting.split_once('=').unwrap();
        usual.set(key, value).unwrap();
    }
    let is_number = |text: &String| text.parse::<i64>().is_ok();
    let live = BrokerConfig::KEYS.iter().filter(|key| key.when == When::Live);
    for (index, key) in live.enumerate() {
        let Some(usual) = usual.value_of(key.name).filter(is_number) else { continue };
        let set = |value: &str| {
            let line = format!("{}={value}\n", key.name);
            Request::of(RequestCode::UpdateBrokerConfig).with_body(line)
        };
        for number in extent.numbers(index) {
            let mut requests = vec![set(&number.to_string())];
            requests.extend_from_slice(&traffic);
            nodes.bring(RequestCode::UpdateBrokerConfig, &requests);
            // A broker may handle the requests of one connection in any order, so the value is
            // restored after the others are answered.
            nodes.bring(RequestCode::UpdateBrokerConfig, &[set(&usual)]);
        }
    }
    nodes.serve("Settings");
}
