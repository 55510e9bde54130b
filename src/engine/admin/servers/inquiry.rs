//! An inquiry is one look at a cluster. It waits only once for a silent server, and knows what it has missed.

use std::sync::Arc;

use crate::engine::admin::servers::BrokerAt;
use crate::engine::admin::servers::outcome::{Failure, Outcome};
use crate::engine::admin::{Admin, Answers, Gap};
use crate::engine::client::error::{ClientError, Result, none_on};
use crate::engine::client::session::config::ClientConfig;
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::survey::{AbsentBroker, NamesrvSurvey, SurveyPage};
use crate::engine::protocol::headers::own::IS_RETIRED;
use crate::engine::protocol::headers::register::BrokerNameHeader;
use crate::engine::protocol::names::BrokerName;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::{Frame, Request};
use crate::engine::util::generics::join_all;
use crate::engine::util::properties;

/// The name servers of rmq list these settings in a row. Those of Apache use the order of a hash table.
const ORDER_OF_RMQ: [&str; 4] =
    ["clusterTest", "orderMessageEnable", "listenPort", "serverWorkerThreads"];

/// A name server of Apache 4 never answers a request that it does not know. So a request of rmq is sent only
/// to a name server whose answer to this one has [`ORDER_OF_RMQ`].
fn ask_for_settings() -> Request {
    Request::bare(RequestCode::GetNamesrvConfig)
}

impl Admin {
    pub(crate) fn for_inquiry(config: ClientConfig) -> Self {
        let admin = Self { gaps: Some(Arc::default()), ..Self::with_config(config) };
        admin.session.client.ask_silent_ones_once(admin.timeout());
        admin
    }

    /// Notes that a result lacks something. Outside an inquiry, it is logged.
    pub(crate) fn note_gap(&self, cause: &dyn std::fmt::Display) {
        self.add_gap(Gap::because(cause));
    }

    pub(crate) fn add_gap(&self, gap: Gap) {
        match &self.gaps {
            Some(answers) => answers.lock().gaps.push(gap),
            None => tracing::error!(error = %gap.failure.message, "a result is incomplete"),
        }
    }

    /// The value of a part without which the rest is still of use. Notes its error as a gap.
    pub(crate) fn or_gap<T>(&self, part: Result<T>) -> Option<T> {
        match part {
            Ok(value) => Some(value),
            Err(error) => {
                self.add_gap(Gap::from(&error));
                None
            }
        }
    }

    pub(crate) fn take_gaps(&self) -> Answers {
        self.gaps.as_ref().map(|gaps| std::mem::take(&mut *gaps.lock())).unwrap_or_default()
    }

    /// Notes a gap for each vanished broker that no other node stands in for, or that `is_missed` anyway.
    pub(crate) async fn note_vanished(&self, is_missed: &(dyn Fn(&AbsentBroker) -> bool + Sync)) {
        let answer = match self.survey_name_server().await {
            // The inquiry itself fails.
            Err(ClientError::NoNameServer { .. }) => return,
            answer => answer,
        };
        let Some(NamesrvSurvey { vanished, registered, .. }) = self.or_gap(answer).flatten() else {
            return;
        };
        for absent in
            vanished.iter().filter(|absent| !registered.contains(&absent.name) || is_missed(absent))
        {
            self.note_gap(&format!("{} at {} has vanished", absent.label(), absent.address));
        }
    }

    /// What the name server in use remembers; `None` if it remembers no brokers, like Apache's.
    pub(in crate::engine::admin) async fn survey_name_server(
        &self,
    ) -> Result<Option<NamesrvSurvey>> {
        let (settings, address) = self.session.namesrv.call(&ask_for_settings()).await?;
        self.survey_at(&address, &settings).await
    }

    /// What each name server remembers; `None` for one that remembers no brokers.
    pub(crate) async fn survey_name_servers(&self) -> Vec<(String, Result<Option<NamesrvSurvey>>)> {
        let answers = self.ask_each_namesrv(ask_for_settings()).await;
        let surveys = answers.into_iter().map(|(address, settings)| async move {
            let survey = match settings {
                Ok(settings) => self.survey_at(&address, &settings).await,
                Err(error) => none_on(ResponseCode::RequestCodeNotSupported, Err(error)),
            };
            (address, survey)
        });
        join_all(surveys).await
    }

    /// `settings` is the answer of the name server to [`ask_for_settings`].
    async fn survey_at(&self, address: &str, settings: &Frame) -> Result<Option<NamesrvSurvey>> {
        let settings = properties::parse(&String::from_utf8_lossy(settings.body()));
        let keys = Vec::from_iter(settings.iter().map(|property| property.key.as_str()));
        if !keys.windows(ORDER_OF_RMQ.len()).any(|row| row == ORDER_OF_RMQ) {
            return Ok(None);
        }
        let request = Request::bare(RequestCode::SurveyNamesrv);
        let survey = self.body_of(address, None, &request, self.timeout()).await;
        none_on(ResponseCode::RequestCodeNotSupported, survey)
    }

    /// Makes the name server at `address` forget the vanished broker with this [`AbsentBroker::label`].
    pub(crate) async fn forget_broker(&self, address: &str, label: &str) -> Outcome {
        let request = Request::new(
            RequestCode::ForgetBroker,
            &BrokerNameHeader { broker_name: label.into() },
        );
        let error =
            self.session.ask(address, None, &request).await.err().as_ref().map(Failure::from);
        Outcome { address: address.to_owned(), broker_name: None, error }
    }

    /// Tells the name servers that the drained broker `name` can stop without being missed.
    pub(crate) async fn mark_retired(&self, name: &BrokerName) -> Result<Vec<Outcome>> {
        let header = BrokerNameHeader { broker_name: name.clone() };
        let mut request = Request::new(RequestCode::ForgetBroker, &header);
        request.fields.set(IS_RETIRED, true.to_string());
        let mut outcomes = Vec::new();
        for (address, survey) in self.survey_name_servers().await {
            let result = match survey {
                Ok(Some(_)) => self.session.ask(&address, None, &request).await.map(drop),
                // This name server misses no broker.
                Ok(None) => continue,
                Err(error) => Err(error),
            };
            let error = result.err().as_ref().map(Failure::from);
            outcomes.push(Outcome { address, broker_name: None, error });
        }
        outcomes.extend(self.forget_missed(&|broker, _| broker == name).await?);
        Ok(outcomes)
    }

    /// All parts of the survey that `request` begins. `None` if the broker has no surveys.
    pub(in crate::engine::admin) async fn survey_of<T>(
        &self,
        broker: &BrokerAt,
        mut request: Request,
    ) -> Result<Option<Vec<T>>>
    where
        SurveyPage<T>: Body,
    {
        let (mut entries, mut after) = (Vec::new(), String::new());
        loop {
            let page =
                self.body_of(&broker.address, Some(&broker.name), &request, self.timeout()).await;
            let Some(SurveyPage { entries: more, next }) =
                none_on(ResponseCode::RequestCodeNotSupported, page)?
            else {
                return Ok(None);
            };
            entries.extend(more);
            match next.filter(|next| *next > after && request.code != RequestCode::SurveyGroup) {
                Some(next) => after = next,
                None => return Ok(Some(entries)),
            }
            request.fields.set("after", after.clone());
        }
    }
}
