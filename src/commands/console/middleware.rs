//! Checks all requests before a page sees them, and handles logins.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Form;
use axum::body::Body;
use axum::extract::{ConnectInfo, Query, Request, State};
use axum::http::header::{ACCEPT, ACCEPT_LANGUAGE, HOST, LOCATION, ORIGIN, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::access::{User, cookie, has_account};
use super::data::clusters::{self, Cluster, Reach};
use super::live;
use super::state::{ConsoleState, Viewer, html, refused};
use super::ui::frame;
use rmq_cli::contexts::Contexts;
use rmq_cli::invocation::Cli;
use rmq_cli::output::Format;
use rmq_cli::output::html::encoded;
use rmq_cli::output::language::Language;
use rmq_remoting::http::login_required;
use rmq_util::monitor::{Monitor, asks_for_metrics};
use rmq_util::tasks::spawn_blocking;

/// Headers of all responses. With them, browsers run no script and load no file from another origin, whatever
/// a message contains.
const HEADERS: &[(&str, &str)] = &[
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Name of the cookie with the language.
const LANGUAGE: &str = "rmq-language";

/// Serves the monitoring endpoints, rejects cross-site requests, and adds the security headers.
pub async fn enter(
    State((console, monitor)): State<(Arc<ConsoleState>, Arc<Monitor<ConsoleState>>)>,
    request: Request,
    next: Next,
) -> Response {
    if console.is_monitored
        && asks_for_metrics(&request)
        && let Some(ConnectInfo(peer)) = request.extensions().get::<ConnectInfo<SocketAddr>>()
        && let Err(reason) = console.access.check_metrics_reader(request.headers(), peer.ip()).await
    {
        return login_required(reason).map(Body::new);
    }
    if let Some(page) = monitor.answer(&request).await {
        return page.map(Body::new);
    }

    let mut response = match refusal(&request, &console.hosts) {
        Some(refusal) => refusal,
        None => next.run(request).await,
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(*name, HeaderValue::from_static(value));
    }
    response
}

/// Returns an error response for a request that a page of another server may have caused.
fn refusal(request: &Request, hosts: &[String]) -> Option<Response> {
    let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok());
    // HTTP/2 has the host in the URI.
    let host = header(HOST).or_else(|| request.uri().authority().map(|it| it.as_str()));
    let host = host.unwrap_or_default();
    // Prevents DNS rebinding: a foreign page could read the console's pages if its host name resolved to
    // this machine.
    if !is_own(host, hosts) {
        let hint = "unknown host name: open the console by its address, or add --host NAME\n";
        return Some((StatusCode::MISDIRECTED_REQUEST, hint).into_response());
    }

    let is_foreign = request.method() == Method::POST && !is_from(header(ORIGIN), host);
    if is_foreign {
        return Some(refused("changes are only accepted from the pages of the console"));
    }
    None
}

/// Whether `host`, which can have a port, is a name of this console.
fn is_own(host: &str, names: &[String]) -> bool {
    let is_address = host.parse::<SocketAddr>().is_ok()
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    is_address || name == "localhost" || names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Whether a page of `host` has sent a form. The scheme differs behind a proxy with TLS.
fn is_from(origin: Option<&str>, host: &str) -> bool {
    let origin = origin.and_then(|origin| origin.split_once("://"));
    origin.is_some_and(|(_, from)| from == host)
}

/// Identifies the user, the language and the cluster of a request. Redirects to the login if one is needed.
pub async fn identify(
    State(console): State<Arc<ConsoleState>>,
    mut request: Request,
    next: Next,
) -> Response {
    let query = Query::<BTreeMap<String, String>>::try_from_uri(request.uri());
    let query = query.map(|Query(query)| query).unwrap_or_default();
    let headers = request.headers();
    let wants_json = headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let wants_json = wants_json.contains("application/json");
    let address = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|info| info.0.ip());

    let Some(mut user) = console.access.user(headers, address).await else {
        // An open page requests its updates with `live`. It gets an event instead of a redirect.
        if query.contains_key("live") {
            return live::signed_out();
        }
        if wants_json {
            return StatusCode::UNAUTHORIZED.into_response();
        }
        let here = request.uri().path_and_query().map_or("/", |path| path.as_str());
        return redirect(&format!("/sign-in?next={}", encoded(here)));
    };

    let chosen = query.get("language").map(|code| language_of(code));
    let switched = query.get("context").map(|name| encoded(name));
    let wanted = switched.as_deref().or_else(|| cookie(headers, &console.context_cookie));
    let wanted = wanted.map(str::to_owned);
    let reach = reach(&console, &user);
    let shared = console.clone();
    let Ok(ClusterChoice { cluster, own_name, contexts, is_read_only }) =
        spawn_blocking(move || choose_cluster(&shared, reach, wanted)).await
    else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };

    let Some(cluster) = cluster else {
        let page = frame::unknown_context(chosen.unwrap_or_else(|| language(headers)), &own_name);
        return (StatusCode::NOT_FOUND, html(page)).into_response();
    };
    if cluster.context.is_some() {
        user.global = cluster.global.clone();
    }
    user.may_change &= !is_read_only;

    let context = cluster.context.as_deref().map(encoded).unwrap_or_default();
    let viewer = Viewer {
        user,
        language: chosen.unwrap_or_else(|| language(headers)),
        format: if wants_json { Format::Json } else { Format::Html },
        address: address.map(|address| address.to_string()).unwrap_or_default(),
        cluster,
        own_name,
        contexts,
    };

    request.extensions_mut().insert(Arc::new(viewer));
    let mut response = next.run(request).await;

    // A language or context in the address is remembered in a cookie.
    let cookies = [
        chosen.map(|chosen| format!("{LANGUAGE}={}; Max-Age=31536000", chosen.code())),
        switched.map(|_| format!("{}={context}", console.context_cookie)),
    ];
    for cookie in cookies.into_iter().flatten() {
        if let Ok(value) = format!("{cookie}; Path=/; SameSite=Lax").parse() {
            response.headers_mut().append(SET_COOKIE, value);
        }
    }
    response
}

/// The contexts to which `user` can switch. An account is valid in one cluster only.
fn reach(console: &ConsoleState, user: &User) -> Reach {
    match &user.name {
        None => Reach::Open,
        Some(_) if console.has_all_contexts && !user.is_account => Reach::All,
        Some(_) => Reach::None,
    }
}

/// The cluster that a request selects, and the alternatives for the menu.
struct ClusterChoice {
    /// `None` if the requested context does not exist, or the user may not open it.
    cluster: Option<Arc<Cluster>>,
    /// Name of the console's own cluster.
    own_name: String,
    /// The other contexts that the user may open.
    contexts: Vec<String>,
    /// Whether the context of `cluster` is read-only.
    is_read_only: bool,
}

/// Selects the cluster of the context with the encoded name `wanted`, if it is within `reach`. Without a name,
/// selects the console's own cluster.
fn choose_cluster(console: &ConsoleState, reach: Reach, wanted: Option<String>) -> ClusterChoice {
    let own = &console.clusters.own;
    let mut contexts = clusters::contexts(reach);

    // Find a name for the own cluster. Contexts of earlier clusters can have the same address, so prefer the
    // current context, which `rmq up` sets.
    let Contexts { current, contexts: all } = Contexts::load().unwrap_or_default();
    let same = contexts
        .iter()
        .filter(|(_, context)| context.namesrv == own.name_servers)
        .min_by_key(|(name, _)| Some(*name) != current.as_ref());
    let name = own.global.context.as_ref().or(same.map(|(name, _)| name));
    let name = name.unwrap_or(&own.name_servers).clone();
    contexts.remove(&name);

    let found = contexts.iter().find(|(name, _)| Some(encoded(name)) == wanted);
    let cluster = found.map(|(name, context)| console.clusters.open(name, context));
    // A context without an account can still get one from the environment or from `conf/tools.yml`.
    let cluster = cluster.filter(|cluster| reach == Reach::All || !has_account(&cluster.global));

    // Every context with the address of the own cluster selects that cluster, and so does the empty name.
    let aliases = all.iter().filter(|(_, context)| context.namesrv == own.name_servers);
    let own_names = aliases.map(|(alias, _)| alias.as_str()).chain([name.as_str(), ""]);
    let wants_own = wanted.is_none_or(|wanted| own_names.map(encoded).any(|name| name == wanted));
    let cluster = if cluster.is_none() && wants_own { Some(own.clone()) } else { cluster };

    let context =
        cluster.as_ref().and_then(|cluster| Cli::new(cluster.global.clone()).context().ok()?);
    let is_read_only = context.is_some_and(|(_, context)| context.read_only);
    ClusterChoice {
        cluster,
        own_name: name,
        contexts: contexts.into_keys().collect(),
        is_read_only,
    }
}

fn language_of(code: &str) -> Language {
    if code.starts_with("zh") { Language::Chinese } else { Language::English }
}

/// The language that the user has chosen, or that the browser prefers.
fn language(headers: &HeaderMap) -> Language {
    let preferred = || headers.get(ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok());
    language_of(cookie(headers, LANGUAGE).or_else(preferred).unwrap_or_default())
}

fn redirect(address: &str) -> Response {
    let location = HeaderValue::from_str(address).unwrap_or(HeaderValue::from_static("/"));
    (StatusCode::SEE_OTHER, [(LOCATION, location)]).into_response()
}

/// Responds with the login form.
pub async fn sign_in_form(
    headers: HeaderMap,
    Query(query): Query<BTreeMap<String, String>>,
) -> Response {
    let next = query.get("next").map_or("/", String::as_str);
    html(frame::sign_in(language(&headers), None, next))
}

/// Checks a login.
pub async fn sign_in(
    State(console): State<Arc<ConsoleState>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    Form(form): Form<BTreeMap<String, String>>,
) -> Response {
    let field = |name| form.get(name).map(String::as_str).unwrap_or_default();
    let next = if is_own_path(field("next")) { field("next") } else { "/" };

    match console
        .access
        .sign_in(Some(peer.ip().to_canonical()), field("name"), field("secret"))
        .await
    {
        Ok(cookie) => {
            // The new cookie replaces the old one, so nobody could end the previous session later.
            console.access.sign_out(&headers);
            let mut response = redirect(next);
            if let Ok(cookie) = cookie.parse() {
                response.headers_mut().append(SET_COOKIE, cookie);
            }
            response
        }
        Err(problem) => {
            let page = frame::sign_in(language(&headers), Some(&problem), next);
            (StatusCode::FORBIDDEN, html(page)).into_response()
        }
    }
}

/// Whether a redirect to `target` stays on this server. Browsers read a backslash as a slash, and
/// drop tabs and line ends, so each of them could make `//host`.
fn is_own_path(target: &str) -> bool {
    target.starts_with('/')
        && !target.starts_with("//")
        && !target.contains(|character: char| character == '\\' || character.is_control())
}

/// Ends a login.
pub async fn sign_out(State(console): State<Arc<ConsoleState>>, headers: HeaderMap) -> Response {
    console.access.sign_out(&headers);
    redirect("/")
}

#[cfg(test)]
mod tests {
    use super::{is_from, is_own, is_own_path};

    #[test]
    fn a_login_leads_only_to_this_server() {
        assert!(is_own_path("/topics?name=a//b"));
        for other in ["", "http://a.example", "//a.example", "/\\a.example", "/\t/a.example"] {
            assert!(!is_own_path(other), "{other}");
        }
    }

    #[test]
    fn only_own_names_and_pages_are_accepted() {
        let names = ["console.example.com".to_owned()];
        for own in ["localhost", "localhost:8080", "127.0.0.1:1", "10.0.0.1", "[::1]:80", "[::1]"] {
            assert!(is_own(own, &[]), "{own}");
        }
        assert!(is_own("Console.example.com:443", &names));
        for foreign in ["", "evil.example", "127.0.0.1.evil.example:80", "localhost.evil.example"] {
            assert!(!is_own(foreign, &names), "{foreign}");
        }
        assert!(is_from(Some("https://c.example"), "c.example"));
        for foreign in
            [None, Some("null"), Some("http://c.example.evil"), Some("http://c.example:1")]
        {
            assert!(!is_from(foreign, "c.example"), "{foreign:?}");
        }
    }
}
