//! Decides how the clients of a command reach their cluster: directly, or through a SOCKS proxy.

use crate::contexts::context_of_environment;
use crate::error::{CommandError, CommandResult, Kind};
use crate::invocation::Cli;
use crate::java::socks;
use rmq_admin::Admin;
use rmq_client::session::config::{ClientConfig, NamesrvAddrs, share_a_name_server};
use rmq_remoting::dial::socks::SocksProxy;
use rmq_remoting::dial::{Dialer, ProxyRule};

impl Cli {
    /// How the clients of this command reach the cluster behind `namesrv`.
    pub(crate) fn dialer(&self, namesrv: &NamesrvAddrs) -> CommandResult<Dialer> {
        let rules = self.proxy_rules(namesrv)?;
        Ok(self.out.used_clusters.dialer(namesrv, rules))
    }

    fn proxy_rules(&self, namesrv: &NamesrvAddrs) -> CommandResult<Vec<ProxyRule>> {
        if let Some(rules) = socks::rules()? {
            return Ok(rules);
        }
        let proxy = self.proxy_of_context(namesrv)?;
        Ok(Vec::from_iter(proxy.map(|proxy| ProxyRule { network: None, proxy })))
    }

    fn proxy_of_context(&self, namesrv: &NamesrvAddrs) -> CommandResult<Option<SocksProxy>> {
        let Some((name, context)) = self.context()? else { return Ok(None) };
        // The `-n` of mqadmin can name another cluster than the current context.
        let is_named = self.global.context.is_some() || context_of_environment().is_some();
        let is_own = NamesrvAddrs::parse(&context.namesrv)
            .is_ok_and(|addresses| addresses == *namesrv)
            || share_a_name_server(&context.namesrv, &namesrv.to_string());

        if !is_named && !is_own {
            return Ok(None);
        }
        context.socks_proxy().map_err(|expected| {
            CommandError::usage(format!("context `{name}` has an invalid SOCKS proxy"))
                .because(expected)
        })
    }

    /// Identifies the cluster in file names. Clusters behind different proxies can have the same addresses.
    pub fn cluster_key(&self) -> CommandResult<String> {
        let namesrv = self.name_servers()?;
        Ok(match self.proxy_of_context(&namesrv)? {
            Some(proxy) => format!("{proxy} {namesrv}"),
            None => namesrv.to_string(),
        })
    }

    /// A client for auxiliary requests, whose failure does not make the result of the command incomplete.
    pub fn side_admin(&self, config: ClientConfig) -> Admin {
        Admin::with_config(config).for_queries_only().for_auxiliary_query()
    }

    /// Replaces the hint of `error` if a SOCKS proxy or an unreachable private network has caused it.
    pub fn with_connection_hint(&self, error: CommandError) -> CommandError {
        if !matches!(error.kind, Kind::Unreachable | Kind::Partial | Kind::Failed) {
            return error;
        }
        match self.out.used_clusters.hint() {
            Some(hint) if !error.headline.is_empty() => error.hint(hint),
            _ => error,
        }
    }
}
