//! `outboxd::token` as released in 7c445c1. Never edit this file.

use std::fmt::{Debug, Display};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use outboxd::model::{ErrorClass, Renewal};
use outboxd::token::{
    Authorization, Aws, AwsCredentials, AwsService, Azure, AzureIdentity, ClientCredentials,
    Provider, Token, TokenCommand, TokenError, Tokens,
};
use secrecy::SecretString;

enumeration!(Authorization { Text(SecretString), File(PathBuf) });
implements!(Authorization: Send + Sync);

structure!(Aws {
    region: String,
    service: AwsService,
    credentials: AwsCredentials
});
implements!(Aws: Send + Sync);

enumeration!(AwsCredentials {
    Keys { id: String, secret: SecretString, session: Option<SecretString> },
    WebIdentity { file: PathBuf, role: String, endpoint: Option<String> },
    Container { url: String, authorization: Option<Authorization> },
    Machine { endpoint: String },
});
implements!(AwsCredentials: Send + Sync);

enumeration!(AwsService { Database { host: String, port: u16, user: String }, Kafka });
implements!(AwsService: Send + Sync);

structure!(Azure {
    scope: String,
    identity: AzureIdentity
});
implements!(Azure: Send + Sync);

enumeration!(AzureIdentity {
    Secret { authority: String, tenant: String, client_id: String, secret: SecretString },
    Federated { authority: String, tenant: String, client_id: String, file: PathBuf },
    AppService { endpoint: String, header: SecretString, client_id: Option<String> },
    Machine { endpoint: String, client_id: Option<String> },
});
implements!(AzureIdentity: Send + Sync);

structure!(ClientCredentials {
    endpoint: String,
    client_id: String,
    client_secret: SecretString,
    scope: Option<String>,
});
implements!(ClientCredentials: Send + Sync);

enumeration!(Provider {
    Azure(Azure),
    Aws(Aws),
    ClientCredentials(ClientCredentials),
    Command(TokenCommand),
    File(PathBuf),
    Unsecured(String),
});
implements!(Provider: Send + Sync);

structure!(Token {
    secret: SecretString,
    expires: SystemTime,
    is_dated: bool,
    principal: String
});
implements!(Token: Clone + Debug + Send + Sync);
function!(Token::is(this: &Token, other: &Token) -> bool);

structure!(TokenCommand { program: String, arguments: Vec<String>, lifetime: Duration });
implements!(TokenCommand: Display + Send + Sync);
function!(TokenCommand::parse(text: &str, lifetime: Duration) -> Option<TokenCommand>);

enumeration!(TokenError {
    Unreachable { place: String, why: String },
    Refused { place: String, status: u16, passes: bool, said: String },
    Malformed { place: String, why: String },
    Missing { what: String },
});
implements!(TokenError: Clone + Eq + std::error::Error + Send + Sync);
function!(TokenError::class(this: &TokenError) -> ErrorClass);

implements!(Tokens: Clone + Debug + Send + Sync);
function!(Tokens::new(provider: Provider, renewal: Option<Renewal<Provider>>) -> Tokens);
async_fn!(Tokens::get(this: &Tokens) -> Result<Arc<Token>, TokenError>);
function!(Tokens::now(this: &Tokens) -> Result<Arc<Token>, TokenError>);
function!(Tokens::was_refused(this: &Tokens));
function!(Tokens::replace(this: &Tokens, refused: &Token));
function!(Tokens::expires(this: &Tokens) -> Option<SystemTime>);
function!(Tokens::place(this: &Tokens) -> String);
