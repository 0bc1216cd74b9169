/** The request that manages AMQP virtual hosts. Its parts are JSON text, because arguments and properties are free-form. */
import type { KeptForUndo, ValidateOnly } from './validate-only.ts';

/** `vhosts` and `write` read and change the metadata documents. The others are those of `ManagementAction`. */
export const AMQP_ACTIONS = ['vhosts', 'write', 'report', 'change', 'publish', 'get', 'clear'] as const;

/** Only a `change` that purges or deletes queues and exchanges has a dry run. */
export interface AmqpRequest extends ValidateOnly, KeptForUndo {
  readonly call: 'amqp';
  readonly action: (typeof AMQP_ACTIONS)[number];
  /** For `write`, the key of the document. */
  readonly name: string;
  readonly json: string;
}

export interface AmqpReply {
  readonly call: 'amqp';
  readonly json: string;
}
