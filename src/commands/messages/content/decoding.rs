//! Turns stored bodies into the text that users see, by the options of a command or by what a context remembers.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};

use super::packing::{pack, unpack};
use super::program::Program;
use super::protobuf::{ProtoArgs, Schema};
use rmq_admin::messages::by_id::waits_for;
use rmq_cli::contexts::{BodyForm, Contexts, Packing};
use rmq_cli::encoding::TextEncoding;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{DEAD_LETTER_TOPIC_PREFIX, RETRY_TOPIC_PREFIX};
use rmq_util::text::escaping::quoted;

/// Options that say how an application writes its bodies. A context can remember them.
#[derive(Debug, Default, clap::Args)]
pub struct FormArgs {
    #[command(flatten)]
    pub proto: ProtoArgs,
    /// Compression that the application has applied to the bodies: gzip, zlib, zstd or lz4
    #[arg(
        long,
        value_name = "FORMAT",
        value_enum,
        hide_possible_values = true,
        hide_short_help = true
    )]
    pub decode: Option<Packing>,
    /// Program that decodes the bodies, with its arguments
    ///
    /// It is started once, without a shell. It reads each body as a line of base64, and must print and flush one
    /// line for it: the text or JSON, or an empty line if it cannot decode the body.
    #[arg(long, value_name = "PROGRAM", conflicts_with = "proto", hide_short_help = true)]
    pub decode_with: Option<String>,
}

/// Options that convert bodies.
#[derive(Debug, Default, clap::Args)]
pub struct BodyArgs {
    #[command(flatten)]
    pub form: FormArgs,
    /// Encoding of the bodies, such as gbk, to convert them to UTF-8
    #[arg(long, value_name = "NAME", conflicts_with_all = ["proto", "decode_with"], hide_short_help = true)]
    pub encoding: Option<TextEncoding>,
}

impl FormArgs {
    pub(crate) fn to_form(&self) -> BodyForm {
        let Self { proto: ProtoArgs { proto, type_name }, decode, decode_with } = self;
        BodyForm {
            decode: *decode,
            decode_with: decode_with.clone(),
            proto: proto.clone(),
            type_name: type_name.clone(),
        }
    }
}

impl BodyArgs {
    /// `None` if no option converts the bodies.
    pub(super) fn decoder(&self) -> CommandResult<Option<Decoder>> {
        let form = self.form.to_form();
        if form == BodyForm::default() && self.encoding.is_none() {
            return Ok(None);
        }
        Decoder::new(form, self.encoding).map(Some)
    }
}

/// Unpacks a body, and then converts it to text.
pub(super) struct Decoder {
    packing: Option<Packing>,
    conversion: Option<Conversion>,
}

enum Conversion {
    Protobuf(Schema),
    Text(TextEncoding),
    Program(Program),
}

impl Decoder {
    fn new(form: BodyForm, encoding: Option<TextEncoding>) -> CommandResult<Self> {
        let BodyForm { decode, decode_with, proto, type_name } = form;
        let conversion = match (ProtoArgs { proto, type_name }.load()?, decode_with) {
            (Some(schema), _) => Some(Conversion::Protobuf(schema)),
            (None, Some(program)) => Some(Conversion::Program(Program::of(&program)?)),
            (None, None) => encoding.map(Conversion::Text),
        };
        Ok(Self { packing: decode, conversion })
    }

    pub(super) fn decode(&self, body: &[u8]) -> Result<Vec<u8>, String> {
        let plain = match self.packing {
            Some(packing) => unpack(packing, body)?,
            None => body.to_vec(),
        };
        match &self.conversion {
            None => Ok(plain),
            Some(Conversion::Protobuf(schema)) => schema.decode(&plain),
            Some(Conversion::Program(program)) => program.decode(&plain),
            Some(Conversion::Text(encoding)) => {
                let text =
                    encoding.decode(&plain).ok_or_else(|| format!("the body is not {encoding}"))?;
                Ok(text.into_owned().into_bytes())
            }
        }
    }

    /// The reverse of [`Decoder::decode`].
    pub(super) fn encode(&self, text: Vec<u8>) -> Result<Vec<u8>, String> {
        let plain = match &self.conversion {
            None => text,
            Some(Conversion::Protobuf(schema)) => schema.encode(&text)?,
            Some(Conversion::Program(_)) => {
                return Err(
                    "the program of --decode-with cannot encode the changed body".to_owned()
                );
            }
            Some(Conversion::Text(encoding)) => encoding
                .encode(&String::from_utf8_lossy(&text))
                .ok_or_else(|| format!("the new body cannot be written in {encoding}"))?,
        };
        match self.packing {
            Some(packing) => pack(packing, &plain).map_err(|error| error.to_string()),
            None => Ok(plain),
        }
    }
}

/// The decoders that the context of a command remembers. Each is loaded for the first message that needs it.
#[derive(Default)]
pub(super) struct Remembered {
    forms: BTreeMap<String, BodyForm>,
    loaded: RefCell<HashMap<String, Decoder>>,
}

impl Remembered {
    pub(super) fn of(cli: &Cli) -> CommandResult<Self> {
        let mut context = cli.context()?.map(|(_, context)| context);
        if context.is_none() && cli.out.is_for_browser() {
            // The console in a name server has only its address. It works without a readable file.
            let namesrv = cli.name_servers()?.to_string();
            let mut contexts = Contexts::load().unwrap_or_default().contexts.into_values();
            context = contexts.find(|context| context.connects_directly_to(&namesrv));
        }

        let mut forms = context.map(|context| context.topics).unwrap_or_default();
        if cli.out.is_for_browser() {
            let allowed = &cli.global.decoders_of_console;
            forms.retain(|_, form| {
                form.decode_with.as_ref().is_none_or(|program| allowed.contains(program))
            });
        }
        Ok(Self { forms, loaded: RefCell::default() })
    }

    /// The body of `message` as the decoder of its topic reads it; `None` if its topic has none.
    ///
    /// # Errors
    /// The decoder cannot be loaded. The inner error is about this body.
    pub(super) fn decode(
        &self,
        message: &ReceivedMessage,
    ) -> CommandResult<Option<Result<Vec<u8>, String>>> {
        if self.forms.is_empty() {
            return Ok(None);
        }
        let topic = first_topic(message);
        let Some(form) = self.forms.get(topic) else { return Ok(None) };
        let mut loaded = self.loaded.borrow_mut();
        if !loaded.contains_key(topic) {
            let decoder = Decoder::new(form.clone(), None).map_err(|error| {
                error.hint(format!(
                    "the context remembers this decoder; `rmq context forget {}` removes it",
                    quoted(topic)
                ))
            })?;
            loaded.insert(topic.to_owned(), decoder);
        }
        Ok(Some(loaded[topic].decode(&message.body)))
    }
}

/// The topic to which the producer has sent `message`, which can be a retry, a dead letter or a waiting message.
fn first_topic(message: &ReceivedMessage) -> &str {
    let topic = waits_for(message).unwrap_or(&message.topic);
    let has_failed = [RETRY_TOPIC_PREFIX, DEAD_LETTER_TOPIC_PREFIX]
        .iter()
        .any(|prefix| topic.starts_with(prefix));
    message.property(property::RETRY_TOPIC).filter(|_| has_failed).unwrap_or(topic)
}
