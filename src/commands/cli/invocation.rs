//! Determines the name servers, the account, the encryption and the output of a command from its
//! global options.

use std::future::Future;
use std::pin::Pin;

use super::common_args::GlobalArgs;
use super::credentials::credentials;
use super::encryption::encryption;
use super::error::{CommandError, CommandResult, Kind};
use super::local_contexts;
use super::signals::ctrl_c::CtrlC;
use crate::contexts::{Context, Contexts, context_of_environment};
use crate::output::Printer;
use crate::output::selection::ViewArgs;
use crate::output::suggestions::for_same_cluster;
use crate::plan::Plan;
use rmq_admin::Admin;
use rmq_client::session::config::{ClientConfig, NamesrvAddrs, share_a_name_server};
use rmq_node::host::open_files;

/// Name server that is used if none is configured.
const DEFAULT_NAME_SERVER: &str = "localhost:9876";

/// The global options and the output of a command.
pub struct Cli {
    /// The global options, as parsed.
    pub global: GlobalArgs,
    /// Writes results and messages.
    pub out: Printer,
    /// What the command has decided about its change.
    pub plan: Plan,
}

impl Cli {
    /// Creates the state of a command from its global options.
    pub fn new(global: GlobalArgs) -> Self {
        let out = Printer::new(global.output, global.color, global.quiet);
        Self { global, out, plan: Plan::default() }
    }

    /// Like [`Cli::new`], for a command that also has options for its table.
    pub fn with_view(global: GlobalArgs, view: ViewArgs) -> Self {
        let cli = Self::new(global);
        Self { out: cli.out.with_view(view), ..cli }
    }

    /// The same options for the cluster with the name servers `namesrv`, without a context.
    pub fn at_name_servers(&self, namesrv: &str) -> Self {
        self.with_options(GlobalArgs {
            namesrv: Some(namesrv.into()),
            context: None,
            ..self.global.clone()
        })
    }

    /// For a command that uses two clusters: the same options for the context `name`. If the context has
    /// an account, it signs, whatever the options and the environment say.
    pub fn in_context(&self, name: &str) -> CommandResult<Self> {
        let mut global =
            GlobalArgs { context: Some(name.to_owned()), namesrv: None, ..self.global.clone() };
        let contexts = Contexts::load()?;
        let Context { access_key, secret_key, .. } = contexts.named(name)?;
        if access_key.is_some() {
            global.access_key = access_key.clone();
            global.secret_key = secret_key.clone();
        }
        Ok(self.with_options(global))
    }

    /// The same command with other options. Its gaps also make the result of this command incomplete.
    pub fn with_options(&self, global: GlobalArgs) -> Self {
        let mut other = Self::new(global);
        other.out.gaps = self.out.gaps.clone();
        other.out.used_clusters = self.out.used_clusters.clone();
        other
    }

    /// Returns the client settings for the selected cluster.
    pub fn client_config(&self) -> CommandResult<ClientConfig> {
        self.client_config_for(self.name_servers()?)
    }

    /// Like [`Cli::client_config`], but for a cluster with other name servers.
    pub fn client_config_for(&self, namesrv: NamesrvAddrs) -> CommandResult<ClientConfig> {
        let mut config = ClientConfig::new(namesrv);
        config.call_timeout = self.global.timeout;
        config.dialer = self.dialer(&config.namesrv)?;
        config.is_read_only = self.read_only_context(&config.namesrv)?.is_some();

        let context = self.context()?;
        let context = context.as_ref().map(|(_, context)| context);
        config.credentials = credentials(&self.global, context)?;
        if let Some(account) = &mut config.credentials {
            account.browser = self.out.browser;
        }

        config.tls = encryption(&self.global, context)?;
        if context.is_none() && config.tls.is_none() {
            self.warn_of_lost_tls(&config.namesrv.to_string());
        }
        Ok(config)
    }

    /// Warns once if `namesrv` is of the current context, whose TLS options do not apply.
    fn warn_of_lost_tls(&self, namesrv: &str) {
        static CHECKED: std::sync::Once = std::sync::Once::new();
        CHECKED.call_once(|| {
            // A command that names its cluster works without a readable file.
            let contexts = Contexts::load().unwrap_or_default();
            let Some((name, context)) = contexts.current() else { return };
            if (context.tls || context.insecure || context.ca.is_some() || context.cert.is_some())
                && context.connects_directly_to(namesrv)
            {
                self.out.warn(&format!(
                    "connecting without TLS; add `--context {name}` for its TLS options"
                ));
            }
        });
    }

    /// Whether the command uses a cluster of `rmq up` or `rmq run`, through a context that is not protected.
    pub fn uses_local_cluster(&self) -> CommandResult<bool> {
        if self.context()?.is_some_and(|(_, context)| context.protected || context.socks.is_some())
        {
            return Ok(false);
        }
        local_contexts::is_local(&self.name_servers()?.to_string())
    }

    /// Returns the context that applies, with its name: that of `--context`, then that of `RMQ_CONTEXT`, or the
    /// current one if neither `-n` nor `NAMESRV_ADDR` selects a cluster. The two variables must agree.
    pub fn context(&self) -> CommandResult<Option<(String, Context)>> {
        let owned = |(name, context): (&str, &Context)| (name.to_owned(), context.clone());
        match (&self.global.namesrv, &self.global.context) {
            (_, Some(name)) => Ok(Some(owned((name, Contexts::load()?.named(name)?)))),
            (Some(_), None) => Ok(None),
            (None, None) => {
                let exported = name_servers_of_environment();
                if exported.is_some() && context_of_environment().is_none() {
                    return Ok(None);
                }

                let selected = Contexts::load()?.selected()?.map(owned);
                if let (Some(exported), Some((name, context))) = (exported, &selected)
                    && !share_a_name_server(&context.namesrv, &exported)
                {
                    let headline =
                        format!("RMQ_CONTEXT names `{name}`, but NAMESRV_ADDR is {exported}");
                    return Err(CommandError::usage(headline)
                        .hint("unset one of them, or add -n or --context"));
                }
                Ok(selected)
            }
        }
    }

    /// Returns the addresses of the name servers. The first of these that is set applies: `-n`,
    /// `--context`, `RMQ_CONTEXT`, `NAMESRV_ADDR`, the current context, `localhost:9876`.
    pub fn name_servers(&self) -> CommandResult<NamesrvAddrs> {
        let text = match (&self.global.namesrv, self.context()?) {
            (Some(text), _) => text.clone(),
            (None, Some((name, context))) => {
                let is_named = self.global.context.is_some() || context_of_environment().is_some();
                local_contexts::refuse_other_cluster(&name, &context, is_named)?;
                context.namesrv
            }
            (None, None) => match name_servers_of_environment() {
                Some(text) => text,
                None => {
                    Contexts::load()?.check_current()?;
                    DEFAULT_NAME_SERVER.to_owned()
                }
            },
        };
        Ok(NamesrvAddrs::parse(&text)?)
    }

    /// Returns a hint whose commands use the cluster of this command.
    pub fn suggestion(&self, hint: &str) -> String {
        if self.out.is_for_browser() {
            hint.to_owned()
        } else {
            for_same_cluster(hint, &self.global)
        }
    }

    /// Whether the command may send requests to client applications, for details that the brokers lack. The
    /// console repeats its commands automatically, so it sends none.
    pub fn may_ask_members(&self) -> bool {
        !self.out.is_for_browser()
    }

    /// Names the cluster, and asks the user to confirm an action on it that cannot be undone. `--yes`
    /// answers the question.
    ///
    /// # Errors
    /// The user does not confirm, there is no terminal to ask on, the options name two clusters, or the
    /// context is read-only.
    pub fn confirm(&self, question: &str) -> CommandResult {
        self.refuse_two_clusters()?;
        self.check_writable()?;
        let context = self.context()?;

        if !self.out.is_for_browser() {
            let name = context.as_ref().map(|(name, _)| format!(" (context {name})"));
            self.out.note(&format!(
                "Cluster: {}{}",
                self.name_servers()?,
                name.unwrap_or_default()
            ));
        }

        let protected = context.filter(|(_, context)| context.protected).map(|(name, _)| name);
        self.confirm_protected(protected.as_deref(), question)
    }

    /// Fails if `-n` has the address of another context than `--context`. An address that no context
    /// has can be another route to the same cluster, such as a tunnel.
    fn refuse_two_clusters(&self) -> CommandResult {
        let GlobalArgs { namesrv: Some(namesrv), context: Some(name), .. } = &self.global else {
            return Ok(());
        };

        let contexts = Contexts::load()?;
        let has_address = |context: &Context| share_a_name_server(&context.namesrv, namesrv);
        if has_address(contexts.named(name)?) {
            return Ok(());
        }
        match contexts.contexts.iter().find(|(_, context)| has_address(context)) {
            Some((other, _)) => Err(CommandError::usage(format!(
                "-n names the cluster of context `{other}`, but --context names `{name}`"
            ))
            .hint("name the cluster with one option only")),
            None => Ok(()),
        }
    }

    /// Like [`Cli::confirm`]. If `protected` names a context, the user has to type that name, and
    /// `--yes` has no effect.
    pub fn confirm_protected(&self, protected: Option<&str>, question: &str) -> CommandResult {
        if let Some(name) = protected {
            let question = format!("{question} Context {name} is protected; type its name");
            return match self.out.ask_for_text(&question) {
                Some(typed) if typed.trim() == name => Ok(()),
                Some(_) => Err(CommandError::failed("not confirmed, nothing was changed")),
                None => Err(CommandError::usage(format!("context {name} is protected"))
                    .because("its name has to be typed on a terminal; --yes does not answer")
                    .hint("a script names the cluster itself: -n ADDRS --yes")),
            };
        }

        if self.global.yes {
            return Ok(());
        }
        match self.out.ask(question) {
            Some(true) => Ok(()),
            Some(false) => Err(CommandError::failed("not confirmed, nothing was changed")),
            None => {
                Err(CommandError::usage("this cannot be undone and there is no terminal to ask on")
                    .because(question)
                    .hint("add --yes if you mean it"))
            }
        }
    }

    /// Runs `work` with an [`Admin`] client of the cluster, as [`Cli::block_on`] does.
    pub fn with_admin<T>(
        &self,
        work: impl AsyncFnOnce(Admin) -> CommandResult<T>,
    ) -> CommandResult<T> {
        self.block_on(work(self.admin()?))
    }

    /// Creates a client of the cluster. If it misses a broker, the command ends with [`Kind::Partial`].
    pub fn admin(&self) -> CommandResult<Admin> {
        Ok(self.admin_with(self.client_config()?))
    }

    /// Like [`Cli::admin`], with other settings.
    pub fn admin_with(&self, config: ClientConfig) -> Admin {
        let expected = self.expected_masters(&config.namesrv);
        let gaps = self.out.gaps.clone();
        Admin::with_config(config).expecting(expected).reporting_to(gaps)
    }

    /// Like [`Cli::admin`], for a command that changes nothing.
    pub fn read_only_admin(&self) -> CommandResult<Admin> {
        Ok(self.admin()?.for_queries_only())
    }

    /// Like [`Cli::with_admin`], for a command that changes nothing.
    pub fn look<T>(&self, work: impl AsyncFnOnce(Admin) -> CommandResult<T>) -> CommandResult<T> {
        self.block_on(work(self.read_only_admin()?))
    }

    /// The number of masters that the context expects, if `namesrv` are its name servers.
    pub fn expected_masters(&self, namesrv: &NamesrvAddrs) -> Option<usize> {
        // The client settings have failed already if the context cannot be read.
        let (_, context) = self.context().ok()??;
        let expected = context.expect_masters?;
        if self.name_servers().ok()? == *namesrv { Some(expected.get().into()) } else { None }
    }

    /// Like [`Cli::look`], but waits only once for a server that does not respond.
    pub fn inquire<T>(
        &self,
        work: impl AsyncFnOnce(Admin) -> CommandResult<T>,
    ) -> CommandResult<T> {
        let config = self.client_config()?;
        let expected = self.expected_masters(&config.namesrv);
        let admin = Admin::for_examination(config).expecting(expected);
        let result = self.block_on(work(admin.reporting_to(self.out.gaps.clone())));
        self.out.print_recorded_warnings();
        result
    }

    /// Runs a short task on this thread. Ctrl-C cancels the task, and the exit code is 130.
    pub fn block_on<T>(&self, task: impl Future<Output = CommandResult<T>>) -> CommandResult<T> {
        result_of(Box::pin(task), |task| run_here(Box::pin(until_ctrl_c(task))))
    }

    /// Runs a task on this thread. The task handles Ctrl-C itself.
    pub fn run_to_end<T>(&self, task: impl Future<Output = CommandResult<T>>) -> CommandResult<T> {
        result_of(Box::pin(task), run_here)
    }

    /// Runs a task with a thread per processor, and with the highest number of open files that the
    /// system allows.
    pub fn serve<T>(&self, task: impl Future<Output = CommandResult<T>>) -> CommandResult<T> {
        open_files::raise_limit();
        result_of(Box::pin(task), run_on_all_processors)
    }
}

/// A task whose type is hidden, so that the code of the runtime is not compiled for each command.
type Task<'t, T = ()> = Pin<Box<dyn Future<Output = T> + 't>>;

/// Passes `task` to `run`, and returns its result. If `run` cancels the task, it was interrupted.
fn result_of<T>(
    task: Task<'_, CommandResult<T>>,
    run: fn(Task<'_>) -> CommandResult<()>,
) -> CommandResult<T> {
    let mut result = None;
    run(Box::pin(async { result = Some(task.await) }))?;
    result.unwrap_or_else(|| Err(interrupted()))
}

async fn until_ctrl_c(task: Task<'_>) {
    // Without a handler, the signal ends the process.
    let Ok(mut ctrl_c) = CtrlC::listen() else { return task.await };
    tokio::select! {
        // A task must not begin if Ctrl-C was pressed after the previous one.
        biased;
        () = ctrl_c.pressed() => {}
        () = task => {}
    }
}

fn run_here(task: Task<'_>) -> CommandResult<()> {
    let runtime = runtime(tokio::runtime::Builder::new_current_thread())?;
    runtime.block_on(task);
    runtime.shutdown_background();
    Ok(())
}

fn run_on_all_processors(task: Task<'_>) -> CommandResult<()> {
    runtime(tokio::runtime::Builder::new_multi_thread())?.block_on(task);
    Ok(())
}

pub fn name_servers_of_environment() -> Option<String> {
    std::env::var("NAMESRV_ADDR").ok().filter(|text| !text.trim().is_empty())
}

/// Creates the error of a command that Ctrl-C ended.
pub fn interrupted() -> CommandError {
    CommandError::new(Kind::Interrupted, "interrupted")
}

fn runtime(mut builder: tokio::runtime::Builder) -> CommandResult<tokio::runtime::Runtime> {
    builder
        .enable_all()
        .build()
        .map_err(|error| CommandError::failed("the runtime could not be started").because(error))
}
