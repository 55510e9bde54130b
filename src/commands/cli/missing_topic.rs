//! Finds out why a topic has no route: it may be misspelt, or its brokers may be down.

use crate::error::{CommandError, Kind, MissingTopic};
use crate::invocation::Cli;
use rmq_client::session::config::share_a_name_server;
use rmq_protocol::names::TopicName;

impl Cli {
    /// Returns a better error than `error`, if that is about a topic without a route in the cluster of this command.
    pub fn explain_missing_topic(&self, error: CommandError) -> CommandError {
        let Some(MissingTopic { name, name_servers }) = error.missing_topic.as_deref() else {
            return error;
        };
        let is_own = self
            .name_servers()
            .is_ok_and(|own| share_a_name_server(&own.to_string(), name_servers));
        if error.kind != Kind::NotFound || !is_own || self.out.gaps.lock().lacks_a_broker() {
            return error;
        }

        let cluster = self.look(async |admin| {
            let admin = admin.for_auxiliary_query();
            if admin.view().await?.is_empty() {
                return Ok(None);
            }
            Ok(Some(admin.topic_names().await?))
        });
        match cluster {
            Ok(None) => {
                let headline = format!("no broker is registered at name server {name_servers}");
                CommandError::new(Kind::Unreachable, headline)
                    .because(format!("whether topic {name} exists is not known"))
                    .hint("start the brokers; `rmq doctor` says which are missing")
            }
            Ok(Some(topics)) => {
                let name = name.clone();
                let others = topics.iter().map(TopicName::as_str).filter(|other| *other != name);
                error.did_you_mean(&name, others)
            }
            // The account may not list brokers or topics.
            Err(_) => error,
        }
    }
}
