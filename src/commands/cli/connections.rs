//! Applies the context of a cluster to the clients of a command: its SOCKS proxy, and whether it is read-only.

use crate::client_errors::READ_ONLY;
use crate::contexts::{Context, context_of_environment};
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

    /// The context of this command with its name, if it applies to the cluster behind `namesrv`.
    fn context_of(&self, namesrv: &NamesrvAddrs) -> CommandResult<Option<(String, Context)>> {
        // The `-n` of mqadmin can name another cluster than the current context.
        let is_named = self.global.context.is_some() || context_of_environment().is_some();
        Ok(self.context()?.filter(|(_, context)| {
            is_named
                || NamesrvAddrs::parse(&context.namesrv).is_ok_and(|own| own == *namesrv)
                || share_a_name_server(&context.namesrv, &namesrv.to_string())
        }))
    }

    /// The name of the context of the cluster behind `namesrv`, if that context is read-only.
    pub(crate) fn read_only_context(
        &self,
        namesrv: &NamesrvAddrs,
    ) -> CommandResult<Option<String>> {
        Ok(self.context_of(namesrv)?.filter(|(_, context)| context.read_only).map(|(name, _)| name))
    }

    /// Fails in a read-only context. Its clients refuse each change anyway; this check comes before the
    /// questions and the first request.
    pub fn check_writable(&self) -> CommandResult {
        match self.read_only_context(&self.name_servers()?)? {
            Some(name) => {
                Err(CommandError::new(Kind::Refused, format!("context {name} is read-only"))
                    .hint(READ_ONLY))
            }
            None => Ok(()),
        }
    }

    fn proxy_of_context(&self, namesrv: &NamesrvAddrs) -> CommandResult<Option<SocksProxy>> {
        let Some((name, context)) = self.context_of(namesrv)? else { return Ok(None) };
        context.socks_proxy().map_err(|expected| {
            CommandError::usage(format!("context `{name}` has an invalid SOCKS proxy"))
                .because(expected)
        })
    }

    /// The address of the SOCKS proxy through which the cluster is reached, if there is one.
    pub fn socks_proxy_name(&self) -> CommandResult<Option<String>> {
        Ok(self.proxy_of_context(&self.name_servers()?)?.map(|proxy| proxy.to_string()))
    }

    /// Identifies the cluster in file names. Clusters behind different proxies can have the same addresses.
    pub fn cluster_key(&self) -> CommandResult<String> {
        let namesrv = self.name_servers()?;
        Ok(match self.socks_proxy_name()? {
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
