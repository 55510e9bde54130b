//! Sends every request code with extreme numbers and names to a broker process and a name server
//! process. The two processes must not abort, panic, or keep the memory of the requests. They must
//! serve other clients meanwhile, and must be able to start again with the files that they wrote.
//!
//! `RMQ_EXTREMES=20` sends all numbers 20 times instead of once, and names of 16 MiB instead of 64
//! KiB.

mod nodes;
mod requests;

use nodes::Nodes;
use requests::{LONGEST_NAME, NUMBERS, Template};
use rmq::engine::broker::config::BrokerConfig;
use rmq::engine::protocol::request::table::RequestCode;
use rmq::engine::remoting::frame::Request;
use rmq::engine::util::config_keys::When;

/// Length of long names in the short run.
const SHORT_RUN_NAME: usize = 64 * 1024;

#[test]
fn extreme_requests_harm_neither_node() {
    let rounds = std::env::var("RMQ_EXTREMES").ok().map(|rounds| rounds.parse::<usize>().unwrap());
    let templates = requests::templates();
    let mut nodes = Nodes::new();
    nodes.start();
    nodes.serve("Before");
    let before = nodes.memory();
    let (mut sent, mut accepted) = (0, 0);
    for number in std::iter::repeat_n(NUMBERS, rounds.unwrap_or(1)).flatten() {
        // Later requests refer to the topic and the group as earlier ones have changed them.
        for template in &templates {
            let requests = template.with_number(number);
            sent += requests.len();
            accepted += nodes.bring(template.code, &requests);
        }
        nodes.serve("Between");
    }
    println!("{accepted} of {sent} requests with extreme numbers were accepted");
    assert!(accepted > sent / 4, "hardly a request was understood");
    change_settings(&mut nodes, &templates);
    let len = if rounds.is_some() { LONGEST_NAME } else { SHORT_RUN_NAME };
    for template in &templates {
        for request in template.with_long_names(len) {
            nodes.bring(template.code, &[request]);
        }
    }
    nodes.serve("After");
    nodes.gives_back(before);
    nodes.restart();
    nodes.serve("Restarted");
}

/// Sets each number that can be changed at run time (request 25) to each extreme, lets clients
/// send, pull and query, whatever the responses are, and restores the default.
fn change_settings(nodes: &mut Nodes, templates: &[Template]) {
    use RequestCode::{ConsumerSendMsgBack, PullMessage, QueryMessage, SendMessageV2};
    let codes = [SendMessageV2, PullMessage, QueryMessage, ConsumerSendMsgBack];
    let traffic = templates.iter().filter(|template| codes.contains(&template.code));
    let traffic: Vec<Request> = traffic.map(Template::usual).collect();
    let defaults = BrokerConfig::default();
    let is_number = |text: &String| text.parse::<i64>().is_ok();
    for key in BrokerConfig::KEYS.iter().filter(|key| key.when == When::Live) {
        let Some(default) = defaults.value_of(key.name).filter(is_number) else { continue };
        let set = |value: &str| {
            let line = format!("{}={value}\n", key.name);
            Request::bare(RequestCode::UpdateBrokerConfig).with_body(line)
        };
        for number in NUMBERS {
            let mut requests = vec![set(&number.to_string())];
            requests.extend_from_slice(&traffic);
            nodes.bring(RequestCode::UpdateBrokerConfig, &requests);
            // A broker may handle the requests of one connection in any order, so the default is
            // restored after the others are answered.
            nodes.bring(RequestCode::UpdateBrokerConfig, &[set(&default)]);
        }
    }
    nodes.serve("Settings");
}
