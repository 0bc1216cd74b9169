# What each section answers, in the words of a reader who knows other brokers but not this manual. The search reads these
# phrases, and the site does not show them. They are model-written. docs/contributing/manual.md says how to add one.
#
# A key is a page, and below it a section's anchor. "top" is the text before the page's first section.

../README:
  top: [what is this product for, overview of features, supported protocols, what it replaces, why use it,
    external dependencies]
  limits: [known limitations, unsupported missing features, is it production ready and mature, AMQP 1.0 support,
    Kerberos GSSAPI support, run on Windows or macOS, is it tested on Docker or Kubernetes]
  performance: [how fast is it, throughput and latency compared with Kafka RabbitMQ Mosquitto BullMQ, benchmark results,
    messages per second]
  documentation: [license, open source, read the docs offline]

SECURITY:
  threat-model: [encryption at rest, are messages encrypted on disk, security model, is the data encrypted]
  reporting-a-vulnerability: [report a security bug or CVE]

start/getting-started:
  top: [quickstart, hello world, prerequisites, required Node.js version]
  install-the-package: [download, installation, npm install 404 not found, get the software, set up on my machine,
    ESM or CommonJS require, TypeScript types]
  start-a-broker: [run the server locally, default ports, where data is stored, local development,
    where data is stored on disk, data folder location, wipe all data and start fresh, reset a development broker,
    STOMP support]
  write-and-read-a-topic: [create a topic, send a first test message, console producer and consumer,
    read a topic from the beginning, publish a message with a key from the CLI, create a topic with partitions]
  embed-a-broker: [in-memory broker for unit tests, integration tests in CI, Jest Vitest Mocha, testcontainers,
    mock broker, embedded in-process, test locally without installing a server, throwaway broker for tests,
    use the broker as a library, start a broker from code]
  problems-with-the-installation: [npm install fails, EBADENGINE, pnpm yarn, webpack bundler error]
  continue-where-you-stopped: [what is a consumer group, resume reading after a restart]

start/choosing:
  four-terms: [what is a topic, what is a partition, what is an offset, message key, basic concepts,
    are messages deleted after reading, read a message more than once, terminology, messages that nobody consumes]
  which-one: [queue versus topic or stream, consumer group versus queue, jobs versus queues,
    pub/sub fan-out to several services, competing consumers, every consumer gets every message,
    more consumers than partitions, two services read the same messages, several independent consumers of one topic,
    deliver a message to only one worker, idle consumers get no partitions, when to use a queue]

start/guarantees:
  top: [delivery semantics, at least once, at most once, what is guaranteed, is delivery reliable]
  durability: [can messages be lost, data loss on power failure or crash, acks=all acks=1 acks=0,
    are messages persisted to disk, messages survive a restart, fsync, when is a message safely stored,
    avoid losing messages, broker crashes before writing, is kill -9 safe, is my data safe when the machine dies,
    is a single node safe]
  when-a-send-fails: [producer retries, send timed out, idempotent producer, enable.idempotence,
    is it safe to retry a send, connection breaks while publishing]
  order: [message ordering guarantee, FIFO, same key in order, messages out of order, gaps in offsets,
    ordering across partitions, global total order, keep related events in sequence, messages arrive in the wrong order]
  consumer-groups: [consumer crashes, how rebalancing works, partition assignment,
    lose messages when a consumer crashes, consumer dies while processing, consumer joins or leaves]
  committed-offsets: [offsets expire, group lost its offsets, what lag means]
  transactions: [atomic write to several topics, read_committed isolation level, publish several messages atomically,
    all or nothing]
  integrity: [checksums, data corruption detection]
  queues: [queues survive a restart, can two workers get the same job or message]

start/tutorial:
  top: [example application, sample project, walkthrough]
  3-publish-orders-over-http: [publish from an Express or Fastify web handler]
  6-survive-a-bad-message: [reject an invalid or malformed message]
  9-shut-down: [graceful shutdown of a consumer, stop a consumer cleanly]
  11-test-the-service: [test my consumer or application]
  8-survive-the-brokers-absence: [my application while the broker restarts]

guides/client:
  top: [Node.js TypeScript SDK, producer and consumer code example]
  connecting: [automatic reconnect, connection string, connect to several nodes, close the client, connection pool,
    client login with user and password, connection drops or is lost, JavaScript client server address]
  producing: [send a message from Node.js, send in batches or bulk, set message headers and key, fire and forget,
    producer while the broker is down, publish from code, send binary data or a Buffer, wait for the acknowledgement,
    message headers or metadata, set the message key, flush the producer, producer batching and compression,
    reuse a producer, forward a message, send objects]
  consuming: [subscribe to a topic in Node.js, commit offsets manually, auto commit,
    start from the beginning or a timestamp, fromBeginning, read messages from code,
    start at the earliest or latest message, acknowledge in a consumer group, when offsets are committed,
    where a new consumer starts, consume from multiple topics, async iterator, consumer offset out of range,
    OFFSET_OUT_OF_RANGE]
  handlers: [consume in batches, process messages in parallel, consumer concurrency, handler timeout, eachBatch,
    speed up a consumer, bulk processing, slow or long-running handler]
  retries: [consumer throws an exception, retry topic, dead letter topic for a consumer group,
    poison pill blocks the consumer, handle errors in a consumer, processing a message fails,
    consumer stops on an error]
  reading-without-a-group: [broadcast to all instances, assign and seek, read from a specific offset,
    every instance gets all messages]
  typed-topics: [JSON serialization, serializer deserializer, type-safe messages, Zod, MessagePack]
  administration: [create a topic from code programmatically, admin client,
    manage topics groups and queues from Node.js]
  errors: [client error handling, client logging with pino, retryable errors, error codes of the JavaScript client]

guides/client-package:
  top: [lightweight client without the broker]
  compression: [client codecs gzip snappy lz4 zstd]
  in-a-browser: [frontend web app, React browser WebSocket client, CORS allowed origins]

guides/queues:
  top: [work queue, task queue, distribute work among workers, SQS, create a queue, queue worker example, scale workers,
    add more workers, send a message to a queue]
  how-a-message-is-processed: [visibility timeout, ack and nack, redelivery when a worker dies, what is a lease,
    worker prefetch, retry a failed message, handler throws an error, worker crashes before the ack,
    put a message back in the queue]
  settling-messages-yourself: [manual acknowledgement, extend a lease, release or reject a message]
  dead-letters: [dead letter queue, DLQ, view failed messages, requeue replay or reprocess dead letters,
    where failed messages go, what is a redrive, retries are exhausted, messages that keep failing, inspect the DLQ,
    resend failed messages, why a message became a dead letter, empty the dead letter queue]
  looking-at-single-messages: [peek at or browse a queue, delete a single message from a queue]
  keeping-order: [FIFO queue, process in order per key or customer, sequential processing, message groups,
    one message at a time, parked messages, one worker per key]
  priorities-and-length-limits: [priority queue, urgent messages first, maximum queue length, bounded queue,
    queue is full, queue overflow drops messages]
  concurrency-and-rate-limits: [rate limit a worker or queue, throttle jobs per second, limit how many jobs run at once,
    global concurrency, concurrency per tenant or key, limiter]
  settings: [change a queue's retries or timeout]

guides/jobs:
  top: [background jobs, background tasks, send emails in the background, typed jobs, create a job queue,
    first job example, TypeScript types for job data]
  states: [job lifecycle, job status, wait for a job's result, job return value, check whether a job has finished,
    get a job's output]
  adding-jobs: [enqueue a job, delayed job, run a job later, job priority, add jobs in bulk, submit a job,
    pass data to a job, run a job once at a given time]
  working-on-jobs: [job worker processor, report job progress, job logs, worker concurrency,
    run jobs one at a time or in order, process jobs in parallel, several workers, different job types,
    percent complete, scale job workers, worker handles only some job names]
  attempts: [retry a failed job, exponential backoff, maximum job retries, fail a job without retrying,
    rerun all failed jobs, postpone a job, job throws an error, number of job attempts, delay between job retries,
    non-retryable error, job fails permanently, job keeps failing, is this the last attempt,
    third-party API returns 429]
  looking-after-a-queue: [view failed jobs, list or count jobs, cancel a running job, delete a job,
    pause and resume a job queue, get a job by id, job dashboard, Bull Board, why a job failed, stop or abort a job,
    job error and stack trace, how many jobs are waiting, clear all jobs, see a failed job's error,
    temporarily stop all workers]
  schedules: [cron job, repeatable recurring job, run a job every night or hour, job scheduler time zone,
    overlapping scheduled jobs, stop a schedule, daily weekly or monthly job, job every Monday morning, periodic task,
    crontab, change or remove a job schedule, run a job at an interval]
  ids: [unique jobs, prevent duplicate jobs, jobId, job deduplication, same job added twice]
  long-jobs-and-stalls: [job timeout, stalled job, long-running job, job stuck in active, worker crashes during a job,
    job runs twice, lockDuration, job takes too long, job hangs, maximum job run time, CPU-heavy job, job lock lost]
  deploys: [graceful shutdown of a worker, SIGTERM with running jobs, redeploy workers, finish running jobs before exit,
    change a job queue's settings, rename a job or change its data]
  what-is-kept: [remove completed jobs automatically, clean up old jobs, removeOnComplete removeOnFail,
    job history retention, how long job results are kept]

guides/job-patterns:
  replacing-and-debouncing: [debounce jobs, update a pending job's data]
  events: [listen for job completion, job completed or failed callback, QueueEvents, follow job progress,
    notify when a job is done]
  from-other-protocols: [add a job from Python Java Go or another language, enqueue a job over Kafka or MQTT]
  a-job-that-waits-for-others: [parent and child jobs, job dependencies, flows FlowProducer, chain jobs in a workflow,
    run a job after another job]
  with-nestjs: [NestJS integration]

guides/delayed-messages:
  delayed-messages: [schedule a message for later, deliver at a specific future time, cancel a scheduled message,
    send with a delay, send a message tomorrow, reminder, reschedule a message, list pending delayed messages,
    delayed messages survive a restart]
  repeating-messages: [publish periodically, cron expression, recurring message at an interval,
    send a message every minute or hour]

guides/request-reply:
  top: [RPC, request response, synchronous call, correlation id, send a message and wait for the answer]
  when-a-responder-is-missing: [request gets no reply, RPC timeout]

guides/duplicates:
  top: [producer sends duplicates]
  deduplication: [prevent duplicate messages, dedupe by message id, idempotency key]

guides/exactly-once:
  top: [exactly once semantics, EOS, process each message only once]
  transactions: [transactional producer, consume transform produce, transactional.id]
  when-a-transaction-fails: [ProducerFencedException, transaction aborted]
  offsets-beside-the-results: [store offsets in my database, idempotent consumer]
  transactional-messages: [RocketMQ transactional half message, two-phase commit with MySQL, transaction checker]

guides/tables:
  top: [KTable, materialized view, key-value store, latest value per key, local cache of a topic]

guides/schemas:
  top: [schema registry, validate messages, Avro Protobuf JSON Schema, Confluent serializer schema.registry.url,
    register a schema, reject invalid messages, enforce a message format or contract]
  compatibility: [schema evolution, backward compatible change, incompatible schema 409, add a field to a schema,
    new schema version is rejected]
  bindings: [enforce a schema on a topic, why a message fails schema validation, turn on validation gradually]
  the-cost-of-validation: [schema validation overhead]

guides/chaos:
  top: [fault injection, test failover and resilience, simulate a broker crash]
  in-your-tests: [start a cluster in tests, kill a node in a test]

guides/chaos-failures:
  no-reconnection: [amqplib or pika does not reconnect]
  subscription-is-not-durable: [messages missed while the subscriber was offline, durable subscription]

guides/actors:
  top: [what is a keyed actor, stateful processing per key, digital twin or device shadow, Durable Objects,
    virtual actors, detect silent devices, when to use actors, run code for each device or user, actor example]
  writing-handlers: [actor state persistence, actor timer or timeout, send from one actor to another, actor concurrency,
    does an actor survive a restart, publish from an actor, cancel an actor's alarm, expire an idle actor,
    store data in an actor]
  named-and-repeating-alarms: [periodic actor timer, several timers or reminders]
  a-saga: [state machine or saga, compensate a failed step, add a job from an actor]
  sending-and-asking: [call an actor from my application, get a reply from an actor,
    read an actor's state from code, actors ask each other]
  reading-topics: [windowed aggregation, stream processing, count per minute, actor consumes a topic]
  testing: [unit test an actor]
  when-a-handler-fails: [actor throws an exception, actor crashes, actor retries]
  calling-other-systems: [call an external API or database from an actor, actor side effects]

guides/operating-actors:
  calling-an-actor-over-http: [actor REST API, ask an actor with curl]
  calling-an-actor-from-other-protocols: [send to an actor from Kafka MQTT or AMQP]
  finding-a-stuck-actor: [inspect an actor's state, list actors, debug an actor, hot keys, actor alarm does not fire,
    actor does not respond]
  repairing-an-actor: [edit or reset an actor's state]
  erasing-an-actor: [delete an actor, GDPR for actor state]

guides/deploying-actors:
  top: [update actor code, deploy a new actor version, hot reload actors]
  changing-the-states-shape: [migrate actor state, actor state versioning]
  going-back: [roll back actor code]
  more-partitions: [scale actors, how many actors, actors in a cluster]

guides/plugins:
  top: [write a plugin, extend the broker with custom code, server-side hooks, plugin imports other files or packages,
    are plugins sandboxed, plugin language]
  interceptors: [validate modify or reject messages on publish, mask or enrich fields before storing]
  options: [configure a plugin]
  loading-plugins: [install deploy or reload a plugin]
  failures: [plugin crashes or times out]
  testing-a-plugin: [unit test a plugin]
  events-messages-and-child-actors: [react to broker events, hook on client connect or topic creation]
  examples: [plugin template or scaffold]

guides/plugin-consumers:
  top: [process a stream inside the broker]
  sinks: [write a custom connector or sink]

guides/plugin-logins:
  top: [custom authentication plugin]

guides/from-kafka:
  top: [migrate from Kafka, drop-in replacement for Kafka, use existing Kafka clients, import Kafka topics and offsets,
    move from MSK or Confluent, will my Kafka application work unchanged, copy data from an existing Kafka cluster]
  rehearse-on-one-machine: [kafkajs example program]
  step-4-cut-over: [switch clients from Kafka]
  what-differs: [differences from Kafka, compared to Kafka, JMX]
  moving-in-stages: [migrate gradually from Kafka]
  step-2-create-the-mirror: [mirror a Kafka cluster]

guides/from-rabbitmq:
  top: [migrate from RabbitMQ, replace RabbitMQ, amqplib example]
  step-1-import-the-definitions: [import RabbitMQ definitions.json users and queues]
  what-differs: [differences from RabbitMQ, quorum queues or mirrored queues, RabbitMQ plugins, federation]
  step-2-deal-with-the-waiting-messages: [migrate existing RabbitMQ messages]
  step-3-switch-the-clients: [AMQP over TLS amqps]

guides/from-mosquitto:
  top: [migrate from Mosquitto, replace Mosquitto, import mosquitto_passwd password file and ACL file]
  step-1-see-what-would-be-imported: [convert mosquitto.conf]
  what-differs: [differences from Mosquitto]
  step-3-switch-the-devices: [MQTT client example with a password]

guides/from-rocketmq:
  top: [migrate from RocketMQ, RocketMQ gRPC proxy example]
  step-1-create-the-topics-and-groups: [mqadmin updateTopic, broker.conf settings]
  step-2-create-the-accounts: [RocketMQ ACL accessKey secretKey]
  step-3-switch-the-clients: [RocketMQ name server address, namesrv]

guides/from-bullmq:
  top: [migrate from BullMQ or Bull, Redis protocol support, does it need Redis]
  what-maps-to-what: [BullMQ equivalent API]
  what-has-no-equivalent: [BullMQ features that are missing, sandboxed processors, LIFO]
  moving-with-jobs-in-flight: [copy existing jobs from Redis]

guides/leaving:
  top: [migrate back to Apache Kafka, vendor lock-in, MirrorMaker]

guides/connectors:
  top: [available connectors and integrations, sinks and sources, Kafka Connect alternative, rule engine, ETL pipeline,
    integrate with another system]
  rules: [transform messages, JSONata mapping, test a connector, drop or reshape messages in a connector]
  topics: [copy or forward messages from one topic to another, route by content, split a topic,
    filter a topic into another topic, re-key messages]
  http: [webhook, push messages to an HTTP endpoint or REST service, HTTP sink, call a URL for each message,
    webhook signature, authentication headers for a webhook, webhook retries, send messages to an external webhook]
  outages-and-dead-letters: [connector target is down, connector errors and retries]
  replays: [backfill a connector, rerun a connector]
  changing-connectors: [add edit or remove a connector]
  variables-and-secrets: [passwords in connector config]
  guarantees: [connector delivery guarantees]

guides/postgres:
  top: [PostgreSQL sink, write messages to a database table, JDBC sink, upsert, save messages in a SQL database]
  debezium: [CDC, change data capture]
  connecting: [PostgreSQL connection string and SSL, RDS Supabase PgBouncer]
  values: [map JSON fields to columns]

guides/outbox:
  top: [transactional outbox pattern, publish events from PostgreSQL, dual write,
    enqueue a job in a database transaction, PostgreSQL source]

guides/data-lake:
  top: [export a topic to Parquet files, S3 sink, data lake or warehouse, analytics with DuckDB Spark Athena,
    write messages to S3 files]

guides/bridges:
  top: [MQTT bridge to another broker, connect two brokers, forward MQTT messages to a cloud or central broker]
  an-edge-gateway: [edge to cloud, store and forward while offline]
  amqp: [RabbitMQ shovel, move messages from RabbitMQ]

guides/production:
  top: [deploy to production, set up a three node cluster on VMs or bare metal]
  1-create-the-certificates: [generate certificates with openssl, private CA]
  3-write-the-settings: [example production config file, recommended settings]
  4-start-the-nodes: [firewall ports to open, which ports are used, run as a systemd service or daemon, start on boot,
    where are the log files, journalctl, run in the background, port numbers, start automatically after a reboot]
  6-connect-the-applications: [SASL_SSL SCRAM client properties, sasl.jaas.config, truststore, bootstrap.servers,
    connect from Java Spring Boot Python or Go with a login]
  checklist: [production checklist, best practices, hardening before go-live]
  7-verify: [verify that replication works, test failover by stopping a node]

guides/cluster:
  top: [high availability, HA, try a local cluster on a laptop, cluster status, set up replication, redundancy,
    is the cluster healthy, list the nodes, run multiple brokers on one machine, which node is the controller]
  how-a-cluster-works: [minimum number of nodes, two node cluster, ZooKeeper KRaft or Raft, leader election,
    how replication works, how many failures are tolerated, split brain, automatic failover, the leader goes down,
    what is the controller, odd number of nodes, quorum size, survive a node failure, is one node enough,
    network partition]
  starting: [form or bootstrap a cluster, rack awareness, availability zones, multi-AZ, node discovery,
    set the cluster token, node id, cluster configuration, seed nodes]
  what-clients-get: [clients during a failover, which node clients connect to, bootstrap addresses of a cluster]
  replacing-a-disk: [replace a failed disk or dead node, node lost its data, rebuild a node]
  adding-and-removing-nodes: [add a node, scale out or expand the cluster, decommission a broker, remove a node,
    scale down, change a node's IP address or hostname, move a node to a new or bigger server, join an existing cluster,
    horizontal scaling, shrink the cluster, move the data folder to another machine]
  balance: [rebalance partitions across nodes, uneven load, new node gets no traffic, preferred leader,
    one node is busier than the others]
  moving-partitions: [change the replication factor, reassign partitions, drain a node for maintenance,
    take a node out of service, add replicas to a topic]
  throttling-moves: [limit replication bandwidth]
  from-one-node-to-a-cluster: [convert a single node to a cluster]

guides/deployment:
  top: [run in Docker]
  the-image: [Docker image, Docker Hub, Dockerfile, container volume, container environment variables,
    persist data in Docker, container exits at once]
  compose: [docker-compose.yml]

guides/kubernetes:
  top: [deploy on Kubernetes, Helm install, StatefulSet, EKS GKE AKS, persistent volume and resource requests,
    get the admin password on Kubernetes]
  scheduling-and-racks: [pod anti-affinity, tolerations, spread over zones]
  clients-outside-kubernetes: [expose outside Kubernetes, LoadBalancer NodePort ingress]
  certificates-and-passwords: [Argo CD, Kubernetes secrets]
  rollouts-and-scaling: [scale pods, helm upgrade]
  without-helm: [plain Kubernetes manifests]
  a-service-account: [IRSA IAM role]

guides/sizing:
  top: [load test, benchmark my setup, capacity planning, kafka-producer-perf-test, measure throughput]
  starting-points: [hardware requirements, minimum system requirements, instance or machine size, what server to buy,
    recommended CPU and RAM]
  cpu: [how many partitions should a topic have, choose the partition count, how many cores or shards,
    multi-core threads, use more CPU cores]
  a-saturated-shard: [high CPU usage, one core at 100%, hot partition]
  memory: [how much RAM, high memory usage, limit memory, heap size, container OOMKilled,
    how many connections can a node handle, broker uses too much memory, reduce the memory footprint, OOM killer]
  disk-and-network: [how much disk space, estimate storage, network bandwidth, too many open files,
    ulimit file descriptors EMFILE, which disk type, SSD or NVMe]
  size-of-a-cluster: [how many nodes or brokers]
  a-fleet-of-devices: [how many MQTT clients or IoT devices, reconnect storm]

guides/slow-disks:
  top: [fsync latency, HDD EBS or cloud volume]
  acknowledging-before-the-disk: [disable fsync, trade durability for speed, async flush, lower the latency]
  wear: [Raspberry Pi SD card]

guides/remote-storage:
  top: [tiered storage, offload old messages to S3, long-term cold storage, infinite retention,
    keep years of data cheaply, object storage]
  stores: [MinIO or S3-compatible endpoint, S3 bucket credentials, HDFS]
  the-archive: [archive messages for compliance]
  when-something-fails: [S3 is down]
  three-ways-to-use-the-store: [enable tiering for a topic]

guides/export-apply:
  top: [declarative topics in YAML, GitOps, infrastructure as code, provision topics and users from CI,
    copy configuration from staging to production, keep topic definitions in git, create many topics at once,
    export the configuration]

guides/security:
  top: [enable authentication, create a user, add an account, require a username and password,
    default admin password and credentials, secure the broker, turn on logins, password-protect the portal,
    find the initial admin password, service account for an application, disable anonymous access, default login,
    admin username, read-only user for one topic]
  logging-in: [SASL mechanisms, SASL PLAIN SCRAM, authentication methods]
  rights: [ACL, grant permissions on a topic, read-only user, authorization, roles RBAC,
    restrict an MQTT device to its own topics, revoke access, list a user's permissions, make a topic read-only,
    give a service access to only one topic, who can publish or subscribe, deny access,
    produce-only or consume-only user, MQTT ACL, make a user an admin, view-only access for developers,
    user may read but not write, allow or forbid an action, wildcard or prefix permissions,
    permissions for a consumer group, remove a permission, add another administrator, superuser]
  bans: [block an IP address, blacklist, disable or lock out a user, restrict access by IP address]
  changing-a-password-without-an-outage: [change a user's password, rotate credentials]
  a-lost-administrator-password: [forgot the admin password, reset the admin password, locked out]
  audit-log: [who changed a setting, who deleted a topic, audit trail, history of admin actions, track what users did]

guides/external-logins:
  top: [external authentication]
  a-login-service: [HTTP auth backend, authenticate against my own user database, LDAP or Active Directory]
  tokens: [JWT authentication, OAuth2 OAUTHBEARER, JWKS, bearer token, token expires, machine-to-machine login]

guides/single-sign-on:
  top: [SSO, OIDC OpenID Connect login to the web UI]
  providers: [log in with Keycloak Okta Google, Azure AD Entra]
  rights: [map identity provider groups to permissions]
  logins-and-logouts: [who is logged in to the portal, portal session length]

guides/tls:
  top: [enable TLS or SSL, encryption in transit, encrypt connections, self-signed certificate, HTTPS for the portal,
    turn on encryption, client trusts the CA certificate, configure the certificate and key]
  renewing-a-certificate: [rotate certificates without a restart, certificate expiry,
    Let's Encrypt or cert-manager renewal]
  changing-the-authority: [rotate the CA]
  client-certificates: [mutual TLS, mTLS, X.509 certificate authentication, revoke a certificate]
  transports: [MQTT over WebSocket, mqtts port 8883, amqps port 5671, TLS and plaintext at the same time, QUIC,
    MQTT from a browser, disable TLS for one listener, supported TLS versions, secure WebSocket wss]

guides/proxies:
  top: [behind a load balancer, reverse proxy, TLS termination, single address for a cluster]
  the-nodes: [real client IP address, PROXY protocol, X-Forwarded-For]
  the-portal: [web UI under a subpath, sticky sessions]

guides/outgoing-http:
  top: [corporate proxy, egress proxy]

guides/stored-secrets:
  top: [how passwords are stored, encrypt secrets at rest]

guides/apps:
  top: [multi-tenancy, isolate teams, namespaces, share a cluster between tenants,
    several environments or projects on one cluster, separate dev and staging, onboard a new team]
  grants: [share a topic with another team]
  limits: [quota per tenant or team, storage quota, noisy neighbour]

guides/operations:
  top: [is the broker running, node status, is the broker healthy]
  stopping-a-node: [stop or restart the broker, graceful shutdown of the broker, restart after a crash,
    shut down safely, kill the broker process]
  clients-on-other-machines: [allow remote connections, bind address 0.0.0.0, listen on all interfaces,
    advertised.listeners, connect from outside a Docker container, only works on localhost,
    connect from another host or computer, access over the network, public IP or NAT, refuses to start without insecure]
  health-checks: [health endpoint, liveness and readiness probe, healthz, load balancer or Docker health check,
    wait until the broker is ready]
  disk-space: [free disk threshold, disk alarm watermark]
  before-you-delete-something: [delete a topic, dry run, what depends on a topic]
  nodejs-versions-and-platforms: [supported operating systems, supported Node.js versions]

guides/monitoring:
  top: [monitoring, observability, metrics endpoint, external monitoring system]
  prometheus-and-grafana: [Grafana dashboard, Prometheus scrape config, exporter, metrics are missing from the scrape,
    Prometheus alert rules]
  the-metrics: [which metrics to watch, consumer lag metric, monitor queue depth, message rate and traffic metrics]
  adding-a-rule: [alert on consumer lag, custom alert, change an alert's threshold, silence or disable an alert]
  being-notified: [send alerts to Slack PagerDuty or a webhook, alert notifications, get paged when something breaks]
  refusals: [which clients get errors, rejected requests]
  built-in-alerts: [set up alerting]

guides/trace:
  top: [find a message by key or id, search messages, was my message delivered or consumed, track a message,
    what happened to a message, look up a specific message]
  the-key-index: [speed up a message search]

guides/usage:
  top: [who produces to or consumes a topic, traffic per user, messages per second of a topic or user,
    which applications use a topic]
  can-this-topic-go: [find unused topics]

guides/troubleshooting:
  top: [change the log level, enable debug logging, verbose logs, view the broker's logs, diagnose a problem,
    where the broker logs go]
  a-node-does-not-start: [EADDRINUSE, address or port already in use, broker fails to start,
    EACCES permission denied on the data folder, unknown setting, broker does not come up, crashes at startup,
    exits immediately, port conflict, MQTT or AMQP port is not listening]
  a-client-cannot-connect: [connection refused, ECONNREFUSED, connection timeout ETIMEDOUT, broker not reachable,
    NoBrokersAvailable, unable to connect to the broker, connection reset or closed]
  a-client-is-sent-to-a-wrong-address: [Kafka client connects to localhost or an internal hostname,
    ENOTFOUND UnknownHostException, wrong advertised address]
  publishes-are-slow: [slow producer, low throughput, high latency, performance tuning, improve throughput,
    reduce latency, make publishing faster, sending takes too long, poor performance]
  the-disk-is-full: [no space left on device, ENOSPC, free up disk space, disk usage keeps growing,
    old messages are not deleted, retention does not work, running out of disk, which topic uses the most space,
    reclaim storage, size of a topic on disk]
  a-group-falls-behind: [check consumer lag, lag keeps growing, slow consumer, consumer is stuck, skip a bad message,
    scale consumers, kafka-consumer-groups describe, consumer is slower than the producer, consumers cannot keep up,
    how far behind is a consumer, members of a consumer group, which consumers are connected, show a group's offsets,
    consumer stopped consuming, backlog is growing, messages are delayed or arrive late, see committed consumer offsets,
    partition assignment of a group, uneven partitions or skewed keys]
  reading-messages-again: [reset consumer group offsets, replay or reprocess messages, seek to a timestamp,
    rewind to the beginning, skip the backlog, read yesterday's messages again, start a consumer over,
    move a group's offset, jump to the latest offset]
  a-queue-is-stuck: [jobs stay waiting, worker does not pick up jobs, messages pile up in a queue, queue depth,
    unacked messages, how many messages are waiting in a queue, queue length or size, worker stopped processing jobs,
    job never runs, queue does not drain, idle workers, queue statistics, queue has no consumers]
  messages-seem-to-be-missing: [consumer receives no messages, messages lost or disappeared, auto.offset.reset,
    new consumer misses old messages, Kafka consumer gets nothing, consumer does not get messages,
    published message never arrives, messages vanish or expire too early, topic is empty]
  messages-arrive-twice: [duplicate messages, same message twice, message is redelivered,
    consumer gets old messages again after a restart]
  a-node-is-down: [a node dies or crashes, broker failure, under-replicated partitions, replica out of sync ISR,
    one server goes offline, bring a node back, one of three nodes crashed, node is unreachable]
  the-cluster-has-no-quorum: [two of three nodes are down, NotEnoughReplicasException, cluster unavailable, lost quorum,
    NOT_ENOUGH_REPLICAS, NO_QUORUM]

guides/upgrading:
  top: [upgrade to a new version, check which version is running, update the broker, install the latest release]
  a-cluster: [rolling upgrade, zero downtime upgrade, rolling restart, restart nodes one at a time,
    apply a config change to a cluster]
  from-an-older-release: [skip a release, last ran a release before]
  feature-levels: [mixed versions in a cluster]
  going-back: [downgrade, roll back to the previous version]
  notes-on-earlier-releases: [release notes, breaking changes, what changed in a release, what is new]
  before-you-start: [upgrade clients or brokers first]
  a-single-node: [upgrade a standalone broker]

guides/backup:
  top: [back up and restore, take a snapshot, backup strategy]
  creating-backups: [back up to S3, online hot backup, back up while running, backup destination]
  a-nightly-job: [schedule automatic daily backups, incremental backups, delete old backups, verify a backup,
    check that a backup is valid, backup retention, backup cron, backup size and storage, alert when a backup fails]
  restoring: [restore a cluster from a backup, restore an older backup, restore onto a new or different cluster,
    restore from S3]
  a-deleted-topic: [restore a single topic]
  encryption: [encrypt backups]
  copying-a-data-folder-instead: [volume snapshot, rsync the data directory]
  restoring-into-a-running-cluster: [partial restore, restore without downtime]
  a-deleted-or-purged-queue: [restore a single queue from a backup]

guides/recovery:
  after-losing-a-majority-for-good: [force recovery after permanent quorum loss, unclean leader election,
    only one node survived]

guides/mistakes:
  top: [undo, accidentally deleted a topic, undelete, recover deleted messages, revert a wrong command]
  a-purged-or-deleted-queue: [accidentally purged a queue]
  a-reset-or-deleted-group: [undo an offset reset]
  a-bad-deployment: [reprocess after a bug]
  preventing-mistakes: [deletion protection, prevent accidental deletion]
  a-shortened-retention: [retention set too low by mistake]

guides/site-loss:
  top: [disaster recovery, DR, replicate to another data center or region, geo-replication, multi-region,
    active-passive standby, RPO, sync or mirror topics between two clusters, second site, data center outage,
    lose a whole datacenter, data lost when a site goes down, copy topics to another cluster]
  rehearse: [disaster recovery drill]
  when-the-primary-is-lost: [fail over to the standby]
  moving-back: [failback]

guides/clocks:
  top: [NTP, clock skew or drift, time synchronization]

reference/configuration:
  top: [all broker configuration options]
  giving-a-setting: [config file format, config file location, callboard.yaml, server.properties,
    configure with environment variables, precedence of flags, validate the config, show the effective config,
    how to configure the broker, YAML settings, env vars, command line flags]
  settings-that-every-installation-decides: [change the data directory, log.dirs, most important settings,
    set the memory limit, put the data on another disk, change the number of shards]
  live-settings: [change settings at runtime without a restart, dynamic config, reload the config,
    which settings need a restart]
  listeners: [disable a protocol, turn off MQTT AMQP or RocketMQ, bind one listener to another address,
    close an unused protocol's port]
  topic-creation: [disable automatic topic creation, auto.create.topics.enable, default number of partitions,
    stop clients from creating topics, are topics created automatically]
  requests-and-disk-space: [maximum connections]
  portal-metrics-alerts-and-the-log: [JSON log format, log level, change the web UI port, disable the portal]
  kafka: [change the Kafka port]
  mqtt: [change the MQTT port, MQTT keep-alive, MQTT session expiry, allow anonymous MQTT clients, max_queued_messages,
    max_inflight_messages, maximum MQTT packet size, MQTT offline queue limit]
  amqp: [change the AMQP port, AMQP heartbeat, consumer_timeout, delivery acknowledgement timed out]
  rocketmq: [RocketMQ delay levels]
  consumer-groups-and-transactions: [session.timeout.ms, transaction timeout, how long offsets are kept,
    offsets.retention.minutes]
  delayed-and-transactional-messages: [maximum delay]
  native-protocol: [change the native port]

reference/topic-settings:
  top: [change a topic's config, increase the number of partitions, add partitions, reduce partitions,
    different settings per topic, edit an existing topic, more partitions for an existing topic, too few partitions]
  retention: [how long messages are kept, change retention, default retention period, keep messages forever,
    delete old messages automatically, limit a topic's size, keep until consumed, topic TTL, retention per topic,
    when are messages deleted, expire old data, store messages longer, keep data for a month or a year,
    delete messages older than a given age, retention by size, segment size]
  erasure: [GDPR, right to be forgotten, permanently delete personal data]
  durability: [replication factor, min.insync.replicas, in-memory topic]
  records: [compression gzip snappy lz4 zstd, max.message.bytes, LogAppendTime, compress messages, message timestamps]
  compaction: [log compaction, compacted topic, cleanup.policy, tombstone, keep only the latest value per key]
  mqtt-and-amqp: [map an MQTT prefix or AMQP exchange to a topic]
  retries: [message TTL, message expiration, expiry time of a message,
    maximum delivery attempts, retry delay backoff, poison message,
    lease or ack timeout, retry after a fixed delay, number of retries, drop stale messages,
    change the dead letter topic's name]
  order-and-pace: [single active consumer, exclusive consumer, maximum unacked messages]
  queue-settings: [all queue options]

reference/limits:
  top: [limits and maximums]
  messages: [maximum message size, send large messages or files, payload size limit, max.request.size,
    how big can a message be, raise the message size limit]
  topics-and-the-cluster: [maximum number of topics or partitions, topic naming rules, allowed characters in names]
  connections-and-rates: [connection limit, idle connection timeout]
  jobs: [maximum job payload or result size]
  queues: [maximum number of queues]

reference/cli:
  top: [CLI, command line tool, shell completion]
  connecting-and-logging-in: [point the CLI at a remote server, CLI credentials]
  saved-connections: [CLI profiles or contexts, switch between clusters]
  pub: [publish from a file or stdin, kafka-console-producer, send a message with a key or headers from the CLI,
    bulk import messages]
  sub: [tail a topic, print messages in the terminal, kafka-console-consumer,
    subscribe to several topics by wildcard or regex, watch messages live, view the contents of a topic,
    print keys and headers, output as JSON]
  positions: [read from a time or offset, show the last messages of a topic]
  copying-a-topic: [dump or export messages to a JSON file, rename or clone a topic]
  jobs-and-queue-messages: [list failed jobs from the command line]
  all-commands: [list all topics, describe a topic, delete a topic, list consumer groups, delete a consumer group,
    list queues, purge or empty a queue, pause a queue or consumer group, delete a queue, list or delete users,
    list scheduled messages, command cheat sheet, remove a user, unsubscribe an old consumer group,
    show a topic's partitions and offsets, pause consumption, create a queue from the CLI, show a topic's settings,
    which node leads a partition]
  units: [duration and size syntax]
  exit-codes: [use the CLI in scripts]

reference/admin:
  top: [web UI, admin console, management dashboard, GUI, open the portal, portal URL and port,
    Kafka UI or AKHQ alternative, RabbitMQ management UI alternative]
  portal: [browse messages in the UI, purge or truncate a topic, delete all messages in a topic,
    count the messages in a topic, list connected clients, kick or disconnect a client, who is connected,
    clear a topic without deleting it, which client floods the broker, throughput charts, live view of a topic,
    view messages without consuming them]
  repairs: [edit and resend a message]
  api: [REST API, HTTP API, OpenAPI Swagger, publish with curl, send a message without a client library]
  sending-and-reading: [produce and consume over HTTP, REST proxy]
  jobs-and-queue-messages: [manage jobs over HTTP]
  access: [REST API authentication, API token or key, portal returns 403, log in to the portal]

reference/alerts:
  default-rules: [list of built-in alerts, what an alert means]

reference/metrics:
  top: [list of all metrics]

reference/client:
  choosing-a-partition: [partitioner, partition key hashing, round robin]
  when-members-come-and-go: [rebalance listener callbacks, static membership]
  retries-and-limits-for-consumer-groups: [pause or throttle a consumer group]
  reading-from-a-nearby-replica: [fetch from a follower, cross-zone traffic cost]
  interceptors-and-tracing: [OpenTelemetry, distributed tracing, Jaeger, client middleware]

reference/filters:
  top: [filter messages by header or tag, server-side filtering, message selector, RocketMQ tag filter,
    receive only some messages, subscribe with a condition]
  expressions: [SQL92 filter syntax]
  fields-of-the-value: [filter by JSON payload content]

reference/queues:
  kafka-share-groups: [KIP-932, queues for Kafka consumers]
  dead-letters: [how long dead letters are kept, dead letter headers]

reference/kafka-compatibility:
  top: [is it Kafka compatible]
  what-is-supported: [supported Kafka versions and APIs, Kerberos GSSAPI, KIP-848,
    Kafka transactions and idempotence support, unsupported Kafka features]
  clients: [supported languages and client libraries, Python client, Java or Spring Boot client, Go Golang client,
    librdkafka, Kafka Streams, .NET C# Rust Ruby or PHP client, SDK for other languages,
    kafkajs sarama franz-go confluent-kafka, which clients are tested]
  topic-configs: [Kafka topic config equivalents]
  lag-tools-and-__consumer_offsets: [Burrow lag exporter]
  quotas: [limit a client's throughput, throttle a producer or user, rate limit clients, bandwidth quota,
    rate limit per user]
  command-line-tools: [kafka-topics.sh, kafka-consumer-groups.sh, does Kafka Connect work, Kafka's shell scripts]
  error-codes: [NOT_LEADER_OR_FOLLOWER, NotLeaderOrFollowerException, COORDINATOR_NOT_AVAILABLE]
  consumer-groups: [Kafka rebalance protocol and assignors]

reference/mqtt:
  top: [supported MQTT versions, MQTT 5 support, QoS levels 0 1 2, MQTT last will and testament LWT,
    connect an MQTT device, two MQTT clients with the same client id, session taken over, paho or mosquitto_pub,
    MQTT wildcards]
  where-messages-are-stored: [read MQTT messages with a Kafka consumer, MQTT to Kafka topic mapping,
    publish from Kafka to MQTT devices, MQTT message history, MQTT user properties, how long MQTT messages are kept,
    read sensor data from a backend service, MQTT 5 request response topic]
  order: [MQTT message ordering]
  guarantees: [MQTT persistent session, messages for offline devices, clean session, QoS 1 and QoS 2 delivery,
    MQTT messages lost after a reconnect, device reconnects and gets missed messages]
  shared-subscriptions: [load balance MQTT subscribers, $share]
  presence: [detect when a device goes offline, online status, connect and disconnect events,
    why an MQTT client keeps disconnecting, $SYS topics, know if a device is online or offline]
  retained-messages: [MQTT retain flag, last known value, new subscriber gets the last message]
  denied-messages: [MQTT client is disconnected on publish, MQTT not authorized]
  special-names: [MQTT delayed publish]
  administration: [list MQTT clients and subscriptions, clear retained messages, delete an MQTT session,
    which devices are connected]
  rewrites-and-automatic-subscriptions: [rename MQTT topics]
  qos-0-through-memory: [faster MQTT QoS 0]
  failover: [MQTT sessions in a cluster]

reference/amqp:
  top: [RabbitMQ client compatibility, Celery, pika, Spring AMQP, AMQP connection URL]
  what-is-supported: [exchange types, fanout direct topic or headers exchange, routing keys and bindings,
    publisher confirms, RabbitMQ prefetch basic.qos, quorum queues, RabbitMQ streams, x-message-ttl, AMQP 1.0,
    direct reply-to, durable exclusive or auto-delete queue, basic.ack basic.nack requeue, x-max-priority,
    RabbitMQ queue TTL and maximum length, mandatory flag and alternate exchange, AMQP transactions]
  messages-are-records: [read AMQP messages from Kafka, share messages between AMQP and MQTT,
    Kafka producer sends to a RabbitMQ queue, mix protocols]
  exchanges-and-queues: [delayed message exchange, consistent hash exchange, PRECONDITION_FAILED inequivalent arg,
    redeclare a queue with other arguments]
  dead-letters: [dead letter exchange, DLX, RabbitMQ rejected messages]
  blocked-publishers: [connection.blocked, RabbitMQ flow control, backpressure]
  rights: [ACCESS_REFUSED, guest user cannot log in, permissions on exchanges and queues]
  durability-and-failover: [persistent AMQP messages, RabbitMQ high availability]

reference/rabbitmq-management:
  management-api: [rabbitmqadmin, RabbitMQ management plugin on port 15672, KEDA autoscaling, Terraform provider]
  virtual-hosts: [create a vhost]

reference/rocketmq:
  what-is-supported: [supported RocketMQ clients and versions, RocketMQ ordered or FIFO messages,
    RocketMQ delayed messages, RocketMQ retries and DLQ, RocketMQ broadcast push or POP consumers]
  tools-and-quotas: [RocketMQ dashboard or console]
  the-position-of-a-group: [reset a RocketMQ group's offset]
  where-a-group-starts: [ConsumeFromWhere]

reference/connectors:
  states: [connector status]
  commands-and-api: [pause resume or list connectors]

reference/cluster:
  traffic-between-nodes: [inter-broker TLS, secure node-to-node traffic, cluster port]
  distance-and-bandwidth: [stretch a cluster over regions or a WAN, latency between nodes]
  changing-the-token: [rotate the cluster secret]
  through-nats-servers: [does it need NATS]
  partly-broken-nodes: [failure detection time, fenced node, node is out of service]

reference/capacity:
  when-memory-is-full: [out of memory]
  large-clusters: [maximum cluster size]
  backlogs: [large backlog, millions of waiting messages]
  many-partitions: [thousands of topics or partitions]

reference/node:
  a-failed-volume: [exit code 74, CrashLoopBackOff, read-only file system]
  the-data-folder-lock: [stale lock file, shared NFS volume]
  platforms: [Windows, macOS Mac]

reference/state:
  top: [what a backup includes, are offsets users and jobs backed up]

reference/symptoms:
  a-request-times-out: [request timeout error, timed out, service unavailable]
  a-topic-queue-or-group-does-not-exist: [unknown topic, topic not found, queue not found, group not found]
  tls-fails: [SSL handshake failed, certificate verify failed, PKIX path building failed, unknown certificate authority,
    hostname mismatch, certificate error]
  a-login-or-a-request-is-denied: [authentication failed, SaslAuthenticationException, not authorized,
    access or permission denied, TopicAuthorizationException, GroupAuthorizationException, bad username or password,
    401 unauthorized, cannot log in, user has no access to a topic, forbidden]
  a-client-times-out-on-a-slow-link: [request timed out on a slow network, mobile or satellite connection]
  publishes-are-refused: [message too large, RecordTooLargeException MESSAGE_TOO_LARGE, UNKNOWN_TOPIC_OR_PARTITION,
    topic does not exist or is not found, publish fails or is rejected, producer TimeoutException, OVERLOADED,
    QUEUE_FULL, producer gets an error, publish times out]
  a-group-keeps-rebalancing: [rebalance loop or storm, consumer kicked out of the group, CommitFailedException,
    max.poll.interval.ms exceeded, REBALANCE_IN_PROGRESS]
  a-transaction-holds-consumers-up: [hanging transaction, read_committed consumer is stuck]
  a-plugin-or-connector-fails: [connector is stuck, connector does not work or deliver]
  errors-at-the-start: [data directory is locked, another process uses the data folder]
  a-node-does-not-join: [cluster does not form, nodes cannot see each other, new node is missing from the cluster,
    node does not rejoin after a restart]
  leaders-keep-changing: [frequent leader elections, flapping nodes]
  files-are-damaged: [corrupt log segment, corrupted data, CORRUPT_MESSAGE]

reference/logins:
  accounts-and-mechanisms: [how passwords are hashed]
  failed-logins: [brute force protection]

reference/glossary:
  using-the-broker: [what is a shard, definitions of terms]

reference/actors:
  limits: [maximum actor state size, actor memory limit]

reference/backups:
  while-a-backup-runs: [does a backup slow or block the broker, backup fails or times out, is a backup consistent]

reference/repeating-messages:
  missed-ticks: [cron runs missed during downtime, daylight saving time]

reference/rights:
  actions: [list of all permissions]
  kafka: [kafka-acls.sh]

reference/native-protocol:
  top: [write my own client, wire protocol]
