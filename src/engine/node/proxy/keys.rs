//! The configuration keys of a proxy. They are those of Apache's `rmq-proxy.json`.

use std::net::IpAddr;

use rmq_remoting::exporter::Exporter;
use rmq_remoting::tls::TlsSettings;
use rmq_util::addresses::AddressList;
use rmq_util::config_keys;
use rmq_util::config_keys::values::Secret;

config_keys! {
    /// The configuration of a proxy, with one field per key.
    pub struct ProxyConfig with tls: TlsSettings;

    "namesrvAddr" namesrv_addr: Option<String> = std::env::var("NAMESRV_ADDR").ok().filter(|text| !text.is_empty()), None, Start, "Name servers, separated by `;`.";
    "namesrvDomain" namesrv_domain: Option<String> = None, None, Start, "Domain of an address server, which is asked without namesrvAddr.";
    "namesrvDomainSubgroup" namesrv_domain_subgroup: String = "nsaddr".to_owned(), None, Start, "Sub group asked of the address server.";
    "rocketMQClusterName" rocketmq_cluster_name: String = "DefaultCluster".to_owned(), None, Start, "Cluster whose brokers get the requests that name no topic.";
    "bindAddress" bind_address: String = "::".to_owned(), None, Start, "Local address to listen on (rmq only).";
    "grpcServerPort" grpc_server_port: u16 = 8081, Port, Start, "Port for gRPC clients; 0 for none.";
    "remotingListenPort" remoting_listen_port: u16 = 8080, Port, Start, "Port for remoting and gRPC clients; 0 for none.";
    "remotingAccessAddr" remoting_access_addr: Option<String> = None, None, Start, "HOST or HOST:PORT in the routes for remoting clients. Default: the address at which the client has arrived.";
    "authenticationEnabled" authentication_enabled: Option<bool> = None, None, Start, "Use only brokers that check signatures. Default: true with authorizationEnabled=true.";
    "authorizationEnabled" authorization_enabled: bool = false, None, Start, "Use only brokers that check rights.";
    "enableACL" enable_acl: bool = false, None, Start, "Use only brokers that check both.";
    "innerClientAuthenticationCredentials" inner_client_authentication_credentials: Option<Secret> = None, None, Start, "A super user or administrator, as JSON with accessKey and secretKey, that vouches for the addresses of clients. Never shown.";
    "trustedBalancers" trusted_balancers: Option<AddressList> = None, None, Start, "Load balancers whose word about the address of a client counts, separated by `;` (rmq only).";
    "trustedNetworks" trusted_networks: Option<AddressList> = None, None, Start, "Networks that are served like the private ones, separated by `;` (rmq only).";
    "metricsExporterType" metrics_exporter_type: Exporter = Exporter::Disabled, None, Start, "PROM also serves /metrics on a port of its own (a key of Apache 5).";
    "metricsPromExporterPort" metrics_prom_exporter_port: u16 = 5557, Port, Start, "That port.";
    "metricsPromExporterHost" metrics_prom_exporter_host: Option<IpAddr> = None, None, Start, "The local address of that port. Default: bindAddress.";
    "useEndpointPortFromRequest" use_endpoint_port_from_request: bool = true, None, Never, "gRPC clients always get the address that they have asked.";
    "clusterName" cluster_name: Option<String> = None, None, Never, "The brokers decide about rights.";
    "authenticationProvider" authentication_provider: Option<String> = None, None, Never, "The brokers decide about rights.";
    "authorizationProvider" authorization_provider: Option<String> = None, None, Never, "The brokers decide about rights.";
    "authenticationMetadataProvider" authentication_metadata_provider: Option<String> = None, None, Never, "The brokers decide about rights.";
    "authorizationMetadataProvider" authorization_metadata_provider: Option<String> = None, None, Never, "The brokers decide about rights.";
}
