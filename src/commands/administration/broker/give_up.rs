//! `--give-up`: the messages that an operator leaves on a broker, by name and count.

use rmq_admin::toolkit::transfer::holdings::{Holding, Reason};
use rmq_util::text::escaping::quoted;

#[derive(Clone, Debug)]
pub(super) struct GivenUp {
    /// `TOPIC`, or `TOPIC@GROUP` for a group that broadcasts.
    name: String,
    /// More messages are not given up: the operator has not seen them.
    most: i64,
}

impl GivenUp {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let expected = || "expected TOPIC=COUNT or TOPIC@GROUP=COUNT".to_owned();
        let (name, count) = text.rsplit_once('=').ok_or_else(expected)?;
        match count.parse() {
            Ok(most @ 0..) if !name.is_empty() => Ok(Self { name: name.to_owned(), most }),
            _ => Err(expected()),
        }
    }

    pub(super) fn covers(&self, holding: &Holding) -> bool {
        name_of(holding).as_ref() == Some(&self.name) && holding.messages <= self.most
    }
}

/// The option that gives up `holding`. Other holdings have commands of their own, such as `rmq offset reset`.
pub(super) fn option_for(holding: &Holding) -> Option<String> {
    let value = format!("{}={}", name_of(holding)?, holding.messages);
    Some(format!("--give-up {}", quoted(&value)))
}

fn name_of(holding: &Holding) -> Option<String> {
    if !matches!(holding.reason, Reason::Unread | Reason::Broadcast) {
        return None;
    }
    let topic = holding.topic.as_ref()?;
    Some(
        holding
            .group
            .as_ref()
            .map_or_else(|| topic.to_string(), |group| format!("{topic}@{group}")),
    )
}
