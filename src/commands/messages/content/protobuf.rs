//! Converts bodies between protobuf and JSON, with a type from a `.proto` file.

use std::path::PathBuf;

use prost::Message;
use prost_reflect::{
    Cardinality, DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value,
};
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};

use rmq_cli::error::{CommandError, CommandResult};
use rmq_util::text::comments::without_comments;
use rmq_util::text::reading::{MAX_FILE_LEN, read_text, refuse_placeholders};

/// Options that name the protobuf type of bodies.
#[derive(Debug, Default, clap::Args)]
pub struct ProtoArgs {
    /// .proto file with the type of the bodies, to convert them to and from JSON
    #[arg(long, value_name = "FILE", requires = "type_name")]
    pub proto: Option<PathBuf>,
    /// Name of this protobuf type, such as shop.Order
    #[arg(long = "type", value_name = "NAME", requires = "proto")]
    pub type_name: Option<String>,
}

impl ProtoArgs {
    /// Compiles the file. Its imports are searched in its folder and in the folders above it.
    pub(crate) fn load(&self) -> CommandResult<Option<Schema>> {
        let (Some(path), Some(name)) = (&self.proto, &self.type_name) else { return Ok(None) };
        let file = path
            .canonicalize()
            .map_err(|error| CommandError::io(format!("reading {}", path.display()), &error))?;

        let mut folders = ChainFileResolver::new();
        file.ancestors().skip(1).for_each(|folder| folders.add(Folder(folder.to_owned())));
        folders.add(GoogleFileResolver::new());

        let mut compiler = protox::Compiler::with_file_resolver(folders);
        let compiled = compiler
            .open_file(file.file_name().unwrap_or_default())
            .map(|compiler| compiler.descriptor_pool());
        let pool = compiled.map_err(|error| {
            // Only this form of the error has the line.
            CommandError::usage(format!("{} cannot be used as a .proto file", path.display()))
                .because(format!("{error:?}"))
        })?;

        // A name without its package is enough if only one type has it.
        let mut by_short_name = pool.all_messages().filter(|kind| kind.name() == name);
        let only = match (by_short_name.next(), by_short_name.next()) {
            (Some(kind), None) => Some(kind),
            _ => None,
        };
        let found = pool.get_message_by_name(name).or(only).ok_or_else(|| {
            let types = pool.all_messages().filter(|kind| !kind.is_map_entry());
            let names: Vec<String> = types.map(|kind| kind.full_name().to_owned()).collect();
            CommandError::usage(format!("{} has no single type `{name}`", path.display()))
                .hint(format!("its types are {}", names.join(", ")))
        })?;
        Ok(Some(Schema(found)))
    }
}

/// Reads the `.proto` files of a folder like all other text files.
struct Folder(PathBuf);

impl FileResolver for Folder {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        let path = self.0.join(name);
        let failed = |error| protox::Error::new(format!("{name}: {error}"));
        match read_text(&path, MAX_FILE_LEN) {
            Ok(text) => {
                let code = without_comments(&text);
                refuse_placeholders(&code, &path).map_err(failed)?;
                if code.trim_start().starts_with("edition") {
                    let problem = "has an edition, and rmq reads only proto2 and proto3";
                    return Err(protox::Error::new(format!("{name} {problem}")));
                }
                File::from_source(name, &text)
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                Err(protox::Error::file_not_found(name))
            }
            Err(error) => Err(failed(error)),
        }
    }
}

/// A protobuf type.
#[derive(Clone)]
pub(crate) struct Schema(MessageDescriptor);

impl Schema {
    /// Returns `body` as JSON. Fields have the names of the `.proto` file and are present even with
    /// their default values, and all integers are numbers, so that expressions can compare them.
    pub(super) fn decode(&self, body: &[u8]) -> Result<Vec<u8>, String> {
        let message = DynamicMessage::decode(self.0.clone(), body).map_err(|e| e.to_string())?;
        let options = SerializeOptions::new()
            .use_proto_field_name(true)
            .skip_default_fields(false)
            .stringify_64_bit_integers(false);
        let mut json = serde_json::Serializer::new(Vec::new());
        // Only an `Any` fails here.
        let unknown =
            |error| format!("{error}; import the types of `Any` fields in the .proto file");
        message.serialize_with_options(&mut json, &options).map_err(unknown)?;
        Ok(json.into_inner())
    }

    /// Returns the protobuf encoding of `json`.
    pub(crate) fn encode(&self, json: &[u8]) -> Result<Vec<u8>, String> {
        let mut input = serde_json::Deserializer::from_slice(json);
        let message = DynamicMessage::deserialize(self.0.clone(), &mut input)
            .and_then(|message| input.end().map(|()| message))
            .map_err(|error| format!("the body is no JSON of {}: {error}", self.0.full_name()))?;
        if let Some(field) = missing_field(&message) {
            return Err(format!("the body lacks the required field {field}"));
        }
        Ok(message.encode_to_vec())
    }
}

/// The name of a required field that `message` or one of its parts lacks. Parsers refuse such a message.
fn missing_field(message: &DynamicMessage) -> Option<String> {
    let kind = message.descriptor();
    let mut required = kind.fields().filter(|field| field.cardinality() == Cardinality::Required);
    match required.find(|field| !message.has_field(field)) {
        Some(field) => Some(field.full_name().to_owned()),
        None => {
            let values = message.fields().map(|(_, value)| value);
            values.chain(message.extensions().map(|(_, value)| value)).find_map(missing_in)
        }
    }
}

fn missing_in(value: &Value) -> Option<String> {
    match value {
        Value::Message(message) => missing_field(message),
        Value::List(items) => items.iter().find_map(missing_in),
        Value::Map(entries) => entries.values().find_map(missing_in),
        _ => None,
    }
}
