//! Chooses the addresses of a broker in a route. SDKs fetch routes every 30 s, and with a second address
//! they go on at once when the first one fails.

use crate::engine::broker::doors::grpc::session::Session;
use crate::engine::protocol::bodies::route::{BrokerData, TopicRouteData};
use crate::engine::protocol::grpc::shared::{AddressScheme, Endpoints};
use crate::engine::protocol::version::{Language, version_number};
use crate::engine::util::generics::SortIndirect;

/// How the members of a broker are listed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Listing {
    /// The master, or another member if the broker has no master now.
    One,
    /// For an SDK that chooses at random, and treats another order as another broker.
    Sorted,
    /// For an SDK that tries the addresses in their order.
    MasterFirst,
}

impl Listing {
    pub fn for_sdk(session: &Session) -> Self {
        match session.member().language {
            Language::Java => Self::Sorted,
            // Earlier versions cannot be told apart, and some connect to every address.
            Language::Go if session.version() >= version_number("5.1.4") => Self::MasterFirst,
            // The SDKs that are built on gRPC's C core would send a list as `:authority`, which is invalid.
            _ => Self::One,
        }
    }
}

/// The addresses of `broker`. Clients take only one host name.
pub fn members(broker: &BrokerData, listing: Listing) -> Option<Endpoints> {
    let mut members = broker.broker_addrs.values().filter_map(|address| Endpoints::parse(address));
    let mut first = members.next()?;
    let scheme = first.scheme;
    if listing == Listing::One || scheme == i32::from(AddressScheme::DomainName) {
        return Some(first);
    }
    let others = members.filter(|other| other.scheme == scheme);
    first.addresses.extend(others.flat_map(|other| other.addresses));
    if listing == Listing::Sorted {
        first.addresses.order_by(|a, b| (&a.host, a.port).cmp(&(&b.host, b.port)));
    }
    Some(first)
}

/// Gives an endpoint with one IP address a second one, of the next broker in the route. The Java SDK
/// fails a subscription to a lite topic unless it reaches every endpoint, and its simple consumer
/// receives only from the first.
pub fn add_next_broker(endpoints: &mut Endpoints, route: &TopicRouteData, broker: &BrokerData) {
    if endpoints.addresses.len() > 1 || endpoints.scheme == i32::from(AddressScheme::DomainName) {
        return;
    }
    let others = route.broker_datas.iter().filter(|other| other.broker_name != broker.broker_name);
    let next =
        others.min_by_key(|other| (other.broker_name < broker.broker_name, &other.broker_name));
    if let Some(next) = next.and_then(|next| members(next, Listing::One))
        && next.scheme == endpoints.scheme
    {
        endpoints.addresses.extend(next.addresses);
    }
}
