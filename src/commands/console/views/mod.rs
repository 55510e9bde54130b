//! The HTML of each page. A view asks its `Scene` for the results of commands, and arranges them.
//!
//! A text for readers begins with a capital letter or contains `{0}`. A test finds these texts, and
//! requires a translation in `chinese/pages.txt`.

mod access;
mod brokers;
mod browser;
pub mod change;
mod findings;
mod group;
mod lists;
pub mod message;
mod overview;
mod search;
mod settings;
mod topic;
mod undelivered;

use maud::Markup;

use super::scene::Scene;
use super::ui::frame;

/// Draws the page of the scene.
pub fn page(s: &Scene) -> Markup {
    let content = match s.page.path {
        "/" => overview::page(s),
        "/brokers" => brokers::list(s),
        "/brokers/{broker}" => brokers::page(s),
        "/topics" => lists::topics(s),
        "/topics/{topic}" => topic::page(s),
        "/topics/{topic}/messages/{id}" => message::page(s),
        "/groups" => lists::groups(s),
        "/groups/{group}" => group::page(s),
        "/dead-letters" => undelivered::groups(s),
        "/dead-letters/{group}" => undelivered::letters(s),
        "/waiting" => undelivered::waiting(s),
        "/clients" => lists::clients(s),
        "/access" => access::page(s),
        "/access/{account}" => access::account(s),
        "/explain" => search::explanations(s),
        "/find" => search::found(s),
        _ => return frame::page(s, false, &frame::missing(s, s.say("This page does not exist"))),
    };
    frame::page(s, true, &content)
}
