/** Kafka's Java client logs in by every mechanism, and its ACL and config tools work. */

import { homedir } from 'node:os';
import { join } from 'node:path';
import { installClients } from '../../bench/kafka/tools.ts';
import { needs } from '../../support/optional.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { broker, identity, run, secure, token } from '../../support/security/kafka-clients.ts';

needs('java').serial('the Java client logs in by every mechanism, and kafka-acls and kafka-configs work', async (t) => {
  const classPath = installClients(join(homedir(), '.cache', 'callboard-bench'), t.log);
  const tokenUrl = `file://${secure.file('token', token)}`;
  const java = async (login: string, command: string): Promise<string> => {
    const config = secure.file(
      'client.properties',
      `ssl.truststore.type=PEM\nssl.truststore.location=${secure.settings['tls.ca']}\nsecurity.protocol=SASL_SSL\n${login}`,
    );
    const flags = [
      '-XX:TieredStopAtLevel=1',
      `-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=${tokenUrl}`,
      '-cp',
      classPath,
    ];
    return (
      await run('java', [...flags, ...command.split(' '), '--bootstrap-server', broker, '--command-config', config], {
        timeout: 120_000,
      })
    ).stdout;
  };
  const security = 'org.apache.kafka.common.security';
  const sasl = (mechanism: string, module: string, user = 'admin') =>
    `sasl.mechanism=${mechanism}\nsasl.jaas.config=${security}.${module}LoginModule required username="${user}" password="${PASSWORD}";\n`;
  const acls = 'org.apache.kafka.tools.AclCommand';
  const binding = '--allow-principal User:java --consumer --topic ord --group ord --resource-pattern-type prefixed';
  const consume =
    'org.apache.kafka.tools.consumer.ConsoleConsumer --topic orders --from-beginning --max-messages 1 --group';
  await secure.admin.producer().send({ topic: 'orders', value: 'java' });

  await java(
    sasl('PLAIN', 'plain.Plain'),
    `kafka.admin.ConfigCommand --alter --user java --add-config SCRAM-SHA-512=[password=${PASSWORD}]`,
  );
  const admin = sasl('SCRAM-SHA-256', 'scram.Scram');
  await java(admin, `${acls} --add ${binding}`);
  t.regex(
    await java(admin, `${acls} --list --topic orders --resource-pattern-type match`),
    /User:java, host=\*, operation=READ/,
  );
  const logins = [
    sasl('SCRAM-SHA-512', 'scram.Scram', 'java'),
    `${sasl('OAUTHBEARER', 'oauthbearer.OAuthBearer')}sasl.oauthbearer.token.endpoint.url=${tokenUrl}\nsasl.login.callback.handler.class=${security}.oauthbearer.OAuthBearerLoginCallbackHandler`,
    `security.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.location=${secure.file('app.pem', identity.key + identity.cert)}`,
  ];
  for (const [index, login] of logins.entries())
    t.regex(await java(login, `${consume} ord${index}`), /^(librdkafka|value|java)$/m);
  await java(admin, `${acls} --remove --force ${binding}`);
  t.false((await secure.access.rules()).some(({ user }) => user === 'java'));
});
