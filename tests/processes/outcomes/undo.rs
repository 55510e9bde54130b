//! Builds the requests that take changes back, because a new cluster costs more than most runs.

use std::collections::BTreeSet;

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode::*;

use crate::outcomes::dump::Dump;
use crate::support::requests::request;

/// A request, and the name of its server.
pub type Addressed = (String, Request);

/// Deletes the objects that differ, and repeats the `filling` of their servers without the messages.
/// Returns `None` if that cannot work.
pub fn requests(initial: &Dump, now: &Dump, filling: &[Addressed]) -> Option<Vec<Addressed>> {
    let mut requests = Vec::new();
    let mut servers = BTreeSet::new();
    for fact in initial.differences(now) {
        let words = Vec::from_iter(fact.split(' '));
        let server = words[0];
        let setting =
            |code, key| Request::of(code).with_body(format!("{key}={}", initial.value(fact)));
        servers.insert(server);
        let undoing = match words[1..] {
            ["message" | "timer", ..] => return None,
            ["config", key] if server == "namesrv" => setting(UpdateNamesrvConfig, key),
            ["config", key] => setting(UpdateBrokerConfig, key),
            ["kv", namespace, key] => {
                request(DeleteKvConfig, &format!("namespace={namespace},key={key}"))
            }
            ["topic", topic, "topicName"] => {
                request(DeleteTopicInBroker, &format!("topic={topic}"))
            }
            ["group", group, ..] => delete_group(group),
            // Dumps need this group.
            ["offset", place, _] if place.ends_with("@TOOLS_CONSUMER") => return None,
            ["offset", place, _] => delete_group(place.split_once('@')?.1),
            ["user" | "right", user, ..] => {
                request(DeleteUser, &format!("username={}", user.trim_start_matches("User:")))
            }
            _ => continue,
        };
        requests.push((server.to_owned(), undoing));
    }
    requests.dedup_by_key(|(server, request)| (server.clone(), request.encode(0, false)));
    for (server, request) in filling {
        if servers.contains(server.as_str()) && request.code != SendMessage {
            requests.push((server.clone(), request.clone()));
        }
    }
    for (fact, topic) in now.matching("* topic * topicName") {
        if initial.value(fact) != topic {
            requests.push((
                "namesrv".to_owned(),
                request(DeleteTopicInNamesrv, &format!("topic={topic}")),
            ));
        }
    }
    Some(requests)
}

fn delete_group(group: &str) -> Request {
    request(DeleteSubscriptionGroup, &format!("groupName={group},removeOffset=true"))
}
