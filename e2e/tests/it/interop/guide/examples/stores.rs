//! Example configurations that use Java key stores for the client, peer and admin ports.

use super::Outcome::{Ends, Looks, Serves};
use super::ProbeQuery::{Certificate, Page, PeerCertificate, Word};
use super::{ConfigExample, FOR_JAVA, ProbeQuery, example, member};

const OWN: &str = "subject=CN=zoo1";

const SECURE: (ProbeQuery, &str) = (Certificate("secureClientPort"), OWN);

/// A query that verifies that the client port accepts plaintext connections.
const PLAIN: (ProbeQuery, &str) = (Word("srvr"), "Mode: standalone");

const AMONG_SERVERS: (ProbeQuery, &str) = (PeerCertificate, OWN);

/// A single-member ensemble with TLS for both clients and peers.
pub(super) const MEMBER_ALONE: ConfigExample = ConfigExample {
    id: Some(1),
    answers: &[SECURE, AMONG_SERVERS],
    warnings: FOR_JAVA,
    ..example(
        "zookeeperAdmin, Quorum TLS and secureClientPort",
        Serves,
        "dataDir=/data\nclientPort=2181\nsecureClientPort=2281\ninitLimit=5\nsyncLimit=2\n\
         standaloneEnabled=false\nserver.1=zoo1:2888:3888\nsslQuorum=true\n\
         serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
         ssl.keyStore.location=/path/to/keystore.jks\nssl.keyStore.password=password\n\
         ssl.trustStore.location=/path/to/truststore.jks\nssl.trustStore.password=password\n\
         ssl.quorum.keyStore.location=/path/to/keystore.jks\nssl.quorum.keyStore.password=password\n\
         ssl.quorum.trustStore.location=/path/to/truststore.jks\nssl.quorum.trustStore.password=password\n",
    )
};

pub(super) const EXAMPLES: &[ConfigExample] = &[
    MEMBER_ALONE,
    ConfigExample {
        answers: &[SECURE, PLAIN],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, minimum configuration: clientPort and secureClientPort",
            Serves,
            "dataDir=/data\nclientPort=2181\nsecureClientPort=2281\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.keyStore.location=/path/to/keystore.jks\nssl.keyStore.password=password\n\
             ssl.trustStore.location=/path/to/truststore.jks\nssl.trustStore.password=password\n",
        )
    },
    ConfigExample {
        flags: &[
            "zookeeper.serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            "zookeeper.ssl.keyStore.location=/path/to/keystore.jks",
            "zookeeper.ssl.keyStore.password=password",
            "zookeeper.ssl.trustStore.location=/path/to/truststore.jks",
            "zookeeper.ssl.trustStore.password=password",
        ],
        answers: &[SECURE],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, minimum configuration: secureClientPort alone, stores by system properties",
            Serves,
            "dataDir=/data\nsecureClientPort=2281\n",
        )
    },
    ConfigExample {
        answers: &[SECURE],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, authentication options: files of passwords, which win",
            Serves,
            "dataDir=/data\nclientPort=2181\nsecureClientPort=2281\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.keyStore.location=/path/to/keystore.jks\nssl.keyStore.password=other\n\
             ssl.keyStore.passwordPath=/path/to/password\n\
             ssl.trustStore.location=/path/to/truststore.jks\nssl.trustStore.password=other\n\
             ssl.trustStore.passwordPath=/path/to/password\n",
        )
    },
    ConfigExample {
        answers: &[SECURE],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, authentication options: PEM, and what TLS offers",
            Serves,
            "dataDir=/data\nclientPort=2181\nsecureClientPort=2281\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.keyStore.location=/path/to/keystore.pem\nssl.keyStore.type=PEM\n\
             ssl.trustStore.location=/path/to/truststore.pem\nssl.trustStore.type=PEM\n\
             ssl.protocol=TLSv1.2\nssl.enabledProtocols=TLSv1.2\n\
             ssl.ciphersuites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384\nssl.clientAuth=want\n\
             ssl.hostnameVerification=true\nssl.clientHostnameVerification=false\n\
             ssl.allowReverseDnsLookup=false\nssl.crl=false\nssl.ocsp=false\nssl.sslProvider=JDK\n",
        )
    },
    ConfigExample {
        apache: Some(Serves),
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, authentication options: another password than that of the store",
            Ends(Some(1)),
            "dataDir=/data\nclientPort=2181\nsecureClientPort=2281\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.keyStore.location=/path/to/keystore.jks\nssl.keyStore.password=other\n\
             ssl.trustStore.location=/path/to/truststore.jks\nssl.trustStore.password=password\n",
        )
    },
    ConfigExample {
        apache: Some(Serves),
        ..example(
            "zookeeperAdmin, minimum configuration: secureClientPort without stores",
            Ends(Some(2)),
            "dataDir=/data\nclientPort=2181\nsecureClientPort=2281\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n",
        )
    },
    ConfigExample {
        answers: &[(Certificate("clientPort"), OWN), PLAIN],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, authentication options: client.portUnification",
            Serves,
            "dataDir=/data\nclientPort=2181\nclient.portUnification=true\nclient.certReload=true\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.keyStore.location=/path/to/keystore.jks\nssl.keyStore.password=password\n\
             ssl.keyStore.type=JKS\nssl.trustStore.location=/path/to/truststore.jks\n\
             ssl.trustStore.password=password\nssl.trustStore.type=PKCS12\n",
        )
    },
    ConfigExample {
        answers: &[AMONG_SERVERS],
        warnings: FOR_JAVA,
        ..member(
            "zookeeperAdmin, Quorum TLS",
            "dataDir=/data\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n\
             server.1=zoo1:2888:3888\nserver.2=zoo2:2888:3888\nserver.3=zoo3:2888:3888\n\
             sslQuorum=true\nserverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.quorum.keyStore.location=/path/to/keystore.jks\nssl.quorum.keyStore.password=password\n\
             ssl.quorum.trustStore.location=/path/to/truststore.jks\n\
             ssl.quorum.trustStore.password=password\n",
        )
    },
    ConfigExample {
        answers: &[AMONG_SERVERS],
        warnings: FOR_JAVA,
        ..member(
            "zookeeperAdmin, upgrading without downtime: TLS is taken and not used",
            "dataDir=/data\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n\
             server.1=zoo1:2888:3888\nserver.2=zoo2:2888:3888\nserver.3=zoo3:2888:3888\n\
             sslQuorum=false\nportUnification=true\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.quorum.keyStore.location=/path/to/keystore.jks\nssl.quorum.keyStore.password=password\n\
             ssl.quorum.trustStore.location=/path/to/truststore.jks\n\
             ssl.quorum.trustStore.password=password\n",
        )
    },
    ConfigExample {
        answers: &[AMONG_SERVERS],
        warnings: FOR_JAVA,
        ..member(
            "zookeeperAdmin, upgrading without downtime: TLS is used, and files of passwords",
            "dataDir=/data\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n\
             server.1=zoo1:2888:3888\nserver.2=zoo2:2888:3888\nserver.3=zoo3:2888:3888\n\
             sslQuorum=true\nportUnification=true\nsslQuorumReloadCertFiles=true\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.quorum.keyStore.location=/path/to/keystore.jks\n\
             ssl.quorum.keyStore.passwordPath=/path/to/password\n\
             ssl.quorum.trustStore.location=/path/to/truststore.jks\n\
             ssl.quorum.trustStore.passwordPath=/path/to/password\n",
        )
    },
    ConfigExample {
        id: Some(1),
        answers: &[AMONG_SERVERS],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, upgrading without downtime: the last step, and what TLS offers",
            Looks,
            "dataDir=/data\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n\
             server.1=zoo1:2888:3888\nserver.2=zoo2:2888:3888\nserver.3=zoo3:2888:3888\n\
             sslQuorum=true\nportUnification=false\nfips-mode=false\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.quorum.keyStore.location=/path/to/keystore.pem\n\
             ssl.quorum.trustStore.location=/path/to/truststore.pem\n\
             ssl.quorum.protocol=TLSv1.3\nssl.quorum.enabledProtocols=TLSv1.3,TLSv1.2\n\
             ssl.quorum.clientAuth=need\nssl.quorum.hostnameVerification=true\n\
             ssl.quorum.clientHostnameVerification=true\nssl.quorum.allowReverseDnsLookup=false\n\
             ssl.quorum.handshakeDetectionTimeoutMillis=5000\nleader.closeSocketAsync=true\n\
             learner.closeSocketAsync=true\n",
        )
    },
    ConfigExample {
        answers: &[
            (Certificate("admin.serverPort"), OWN),
            (Page("admin.serverPort", "/commands/ruok"), " 200 "),
        ],
        ..example(
            "zookeeperAdmin, configuring AdminServer for SSL/TLS",
            Serves,
            "dataDir=/data\nclientPort=2181\nadmin.enableServer=true\nadmin.portUnification=true\n\
             ssl.quorum.keyStore.location=/path/to/keystore.jks\nssl.quorum.keyStore.password=password\n\
             ssl.quorum.trustStore.location=/path/to/truststore.jks\n\
             ssl.quorum.trustStore.password=password\n",
        )
    },
    ConfigExample {
        answers: &[(Certificate("admin.serverPort"), OWN)],
        ..example(
            "zookeeperAdmin, AdminServer configuration: HTTPS only",
            Serves,
            "dataDir=/data\nclientPort=2181\nadmin.enableServer=true\nadmin.forceHttps=true\n\
             admin.needClientAuth=true\n\
             ssl.quorum.keyStore.location=/path/to/keystore.jks\nssl.quorum.keyStore.password=password\n\
             ssl.quorum.trustStore.location=/path/to/truststore.jks\n\
             ssl.quorum.trustStore.password=password\n",
        )
    },
];
