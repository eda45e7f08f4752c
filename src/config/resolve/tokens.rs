//! Resolves access token providers (`outboxd.kafka.login`, `outboxd.database.login`).

use std::path::PathBuf;

use super::ConfigReader;
use crate::config::raw::credentials::redirecting_key;
use crate::token::{
    Authorization, Aws, AwsCredentials, AwsService, Azure, AzureIdentity, Provider, TokenCommand,
};

/// The default Microsoft Entra authority.
const DEFAULT_AUTHORITY: &str = "https://login.microsoftonline.com";
/// The instance metadata service endpoint on Azure and AWS.
const INSTANCE_METADATA_ENDPOINT: &str = "http://169.254.169.254";
/// The Amazon ECS credentials endpoint. The environment provides only a path relative to it.
const ECS_CREDENTIALS_ENDPOINT: &str = "http://169.254.170.2";

/// The service that needs tokens: its option key and its provider-specific defaults.
pub(super) struct TokenTarget<'l> {
    /// The option key, such as `outboxd.kafka.login`. It is also the prefix of related options.
    pub(super) key: &'static str,
    /// The default Microsoft Entra token scope.
    pub(super) azure_scope: Option<String>,
    /// The AWS service to sign for, or `None` if there is none.
    pub(super) aws: Option<&'l dyn Fn() -> AwsService>,
    /// The AWS region derived from the service's address.
    pub(super) aws_region: Option<String>,
}

/// Resolves the token provider. Returns `None` on error and `Some(None)` if tokens are not used.
pub(super) fn provider(
    reader: &mut ConfigReader<'_>,
    login: &TokenTarget<'_>,
) -> Option<Option<Provider>> {
    #[derive(Clone, Copy)]
    enum TokenProviderKind {
        None,
        Azure,
        Aws,
        Command,
        File,
    }
    let kind = reader.choice(
        login.key,
        &[
            ("none", Ok(TokenProviderKind::None)),
            ("azure", Ok(TokenProviderKind::Azure)),
            ("aws", Ok(TokenProviderKind::Aws)),
            ("command", Ok(TokenProviderKind::Command)),
            ("file", Ok(TokenProviderKind::File)),
        ],
    )?;
    if !matches!(kind, TokenProviderKind::None) {
        check_server(reader, login.key)?;
    }
    let sub_key = |name: &str| format!("{}.{name}", login.key);
    Some(Some(match kind {
        TokenProviderKind::None => return Some(None),
        TokenProviderKind::Azure => Provider::Azure(azure(reader, login)?),
        TokenProviderKind::Aws => aws(reader, login)?,
        TokenProviderKind::Command => {
            let lifetime = reader.milliseconds("outboxd.login.lifetime.ms", 1000);
            let fix = "specify a program and its arguments, separated by spaces";
            let text = reader.required(&sub_key("command"), fix)?;
            Provider::Command(TokenCommand::parse(text, lifetime?)?)
        }
        TokenProviderKind::File => {
            let file =
                reader.required(&sub_key("file"), "specify the file that contains the token")?;
            Provider::File(PathBuf::from(file))
        }
    }))
}

/// Refuses to send the process's own tokens to a server that a registration has chosen.
pub(super) fn check_server(reader: &mut ConfigReader<'_>, login_key: &str) -> Option<()> {
    let Some(key) = redirecting_key(reader.raw(), login_key) else {
        return Some(());
    };
    let message = "a registered connector that sets this option cannot log in with the worker's \
                   identity or tokens";
    let fix = "use the connector's own password, or have the worker's operator set this option \
               with --set";
    reader.problem(key, message, fix);
    None
}

// === Azure ===

/// Returns the Microsoft Entra authority URL.
pub(super) fn authority(reader: &ConfigReader<'_>) -> String {
    let configured = reader.configured_or_env("outboxd.azure.authority", "AZURE_AUTHORITY_HOST");
    configured.unwrap_or(DEFAULT_AUTHORITY).to_owned()
}

/// Resolves the Azure identity: a client secret, a workload identity, the Container Apps or App
/// Service endpoint, or else the VM's managed identity. Unlike `DefaultAzureCredential`, it uses
/// neither a client certificate nor a developer's login.
pub(super) fn azure(reader: &mut ConfigReader<'_>, login: &TokenTarget<'_>) -> Option<Azure> {
    const TENANT: &str = "outboxd.azure.tenant.id";
    const CLIENT: &str = "outboxd.azure.client.id";
    const SECRET: &str = "outboxd.azure.client.secret";
    check_server(reader, login.key)?;
    let scope_key = format!("{}.scope", login.key);
    let scope = reader
        .configured_value(&scope_key)
        .filter(|text| !text.is_empty());
    let Some(scope) = scope
        .map(str::to_owned)
        .or_else(|| login.azure_scope.clone())
    else {
        let message = "could not determine the token scope";
        reader.problem(
            &scope_key,
            message,
            "specify the scope, such as https://NAMESPACE.servicebus.windows.net/.default",
        );
        return None;
    };
    let authority = authority(reader);
    let client_id = reader.configured_or_env(CLIENT, "AZURE_CLIENT_ID");
    let secret = reader.configured_or_env(SECRET, "AZURE_CLIENT_SECRET");
    let file =
        reader.configured_or_env("outboxd.azure.federated.file", "AZURE_FEDERATED_TOKEN_FILE");
    let identity = if secret.is_some() || file.is_some() {
        let client_id = id(reader, CLIENT, "AZURE_CLIENT_ID");
        let tenant = id(reader, TENANT, "AZURE_TENANT_ID");
        let (client_id, tenant) = (client_id?, tenant?);
        match (secret, file) {
            (Some(secret), _) => AzureIdentity::Secret {
                authority,
                tenant,
                client_id,
                secret: secret.into(),
            },
            (None, file) => AzureIdentity::Federated {
                authority,
                tenant,
                client_id,
                file: PathBuf::from(file?),
            },
        }
    } else {
        let client_id = client_id.map(str::to_owned);
        if reader.variable("AZURE_CLIENT_CERTIFICATE_PATH").is_some() {
            let message = "AZURE_CLIENT_CERTIFICATE_PATH is ignored, so a managed identity is used";
            let fix = "set AZURE_CLIENT_SECRET, or use the value command with a program that prints \
                       a token, such as `az account get-access-token`";
            reader.warning(login.key, message, fix);
        }
        let endpoint =
            reader.configured_or_env("outboxd.azure.identity.endpoint", "IDENTITY_ENDPOINT");
        let header = reader.variable("IDENTITY_HEADER");
        match (endpoint, header) {
            (Some(endpoint), Some(header)) => AzureIdentity::AppService {
                endpoint: endpoint.to_owned(),
                header: header.into(),
                client_id,
            },
            _ => AzureIdentity::Machine {
                endpoint: reader
                    .configured_value("outboxd.azure.machine.endpoint")
                    .filter(|text| !text.is_empty())
                    .unwrap_or(INSTANCE_METADATA_ENDPOINT)
                    .to_owned(),
                client_id,
            },
        }
    };
    Some(Azure { scope, identity })
}

fn id(reader: &mut ConfigReader<'_>, key: &str, variable: &str) -> Option<String> {
    let value = reader.configured_or_env(key, variable);
    if value.is_none() {
        let message = format!("this option is required unless {variable} is set");
        reader.problem(key, message, "specify the ID as shown in Azure");
    }
    value.map(str::to_owned)
}

// === AWS ===

/// Resolves a provider that authenticates with outboxd's own AWS role.
pub(super) fn aws(reader: &mut ConfigReader<'_>, login: &TokenTarget<'_>) -> Option<Provider> {
    const REGION: &str = "outboxd.aws.region";
    check_server(reader, login.key)?;
    let region = reader
        .configured_or_env(REGION, "AWS_REGION")
        .or_else(|| reader.variable("AWS_DEFAULT_REGION"));
    let region = region.map(str::to_owned);
    let Some(region) = region.or_else(|| login.aws_region.clone()) else {
        let message = "this option is required unless AWS_REGION is set";
        reader.problem(REGION, message, "specify the region, such as eu-central-1");
        return None;
    };
    let Some(service) = login.aws else {
        let message = "AWS tokens are signed for a single server, but several are configured";
        reader.problem(
            login.key,
            message,
            "specify only one host in database.hostname",
        );
        return None;
    };
    Some(Provider::Aws(Aws {
        region,
        service: service(),
        credentials: credentials(reader),
    }))
}

/// Finds credentials in AWS SDK order: access keys, web identity, container role, instance role.
fn credentials(reader: &ConfigReader<'_>) -> AwsCredentials {
    let keys = reader
        .variable("AWS_ACCESS_KEY_ID")
        .zip(reader.variable("AWS_SECRET_ACCESS_KEY"));
    if let Some((id, secret)) = keys {
        return AwsCredentials::Keys {
            id: id.to_owned(),
            secret: secret.into(),
            session: reader.variable("AWS_SESSION_TOKEN").map(Into::into),
        };
    }
    let web_identity = reader
        .variable("AWS_WEB_IDENTITY_TOKEN_FILE")
        .zip(reader.variable("AWS_ROLE_ARN"));
    if let Some((file, role)) = web_identity {
        let endpoint = reader.configured_value("outboxd.aws.sts.endpoint");
        return AwsCredentials::WebIdentity {
            file: file.to_owned(),
            role: role.to_owned(),
            endpoint: endpoint.filter(|text| !text.is_empty()).map(str::to_owned),
        };
    }
    let full_uri = reader.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    let relative_uri = reader.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let url = full_uri
        .map(str::to_owned)
        .or_else(|| relative_uri.map(|path| format!("{ECS_CREDENTIALS_ENDPOINT}{path}")));
    if let Some(url) = url {
        let file = reader.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
        let text = reader.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
        let authorization = match (file, text) {
            (Some(file), _) => Some(Authorization::File(file.to_owned())),
            (None, Some(text)) => Some(Authorization::Text(text.into())),
            (None, None) => None,
        };
        return AwsCredentials::Container { url, authorization };
    }
    let endpoint = reader.configured_value("outboxd.aws.machine.endpoint");
    AwsCredentials::Machine {
        endpoint: endpoint
            .filter(|text| !text.is_empty())
            .unwrap_or(INSTANCE_METADATA_ENDPOINT)
            .to_owned(),
    }
}
