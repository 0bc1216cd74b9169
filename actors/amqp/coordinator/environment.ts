/** What the parts of the AMQP extension share. */
import type { Security } from '../../../src/model/access/access.ts';
import type { AmqpOptions } from '../../../src/model/amqp/options.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';
import type { Sources } from './sources.ts';

export interface Environment {
  readonly host: ExtensionHost;
  readonly metadata: ShardMetadata;
  readonly options: AmqpOptions;
  readonly sources: Sources;
  readonly security: Security;
  /** Whether plugins or schemas may have to see messages. */
  mayIntercept(): boolean;
}
