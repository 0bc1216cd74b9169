/** Removed checks of indirect access, which the model test of rights must catch with its default seeds. */
import type { PlantedBug } from './bugs.ts';

const test = 'test/node/security/model/model.test.ts';

export const rightsBugs: readonly PlantedBug[] = [
  {
    name: 'no rights check for native dead letters',
    file: 'actors/queue-coordinator/dead-letter-writer.ts',
    old: 'return denyIndirect(this.#security, this.runAsOf(queue), rights);',
    planted: 'return null;',
    why: 'a queue goes on copying records for a user who has lost its rights',
    test,
  },
  {
    name: 'no rights check for AMQP dead letters',
    file: 'actors/amqp/coordinator/dead-letters.ts',
    old: 'denyIndirect(security, runAs, rights) ??',
    planted: '',
    why: 'a dead-letter exchange reveals a topic that the user may not read',
    test,
  },
  {
    name: 'no rights check for wills',
    file: 'actors/mqtt/coordinator/wills.ts',
    old: 'authorizePublish(security, runAs,',
    planted: 'authorizePublish(security, undefined,',
    why: 'a will is published after its user has lost the right',
    test,
  },
  {
    name: 'no rights check for delayed messages',
    file: 'actors/scheduler/dispatcher.ts',
    old: 'if (!refusal) return true;',
    planted: 'if (due.length > 0) return true;',
    why: 'a delayed message is stored after its sender has lost the right',
    test,
  },
  {
    name: 'no rights check for bindings',
    file: 'actors/amqp/coordinator/virtual-host.ts',
    old: 'this.#bindingChecks.deny(binding, runAs)',
    planted: 'null',
    why: 'a binding keeps routing after its user has lost the right',
    test,
  },
  {
    name: 'no rights check for mappings',
    file: 'src/core/access/indirect.ts',
    old: 'topic?.mappedBy === undefined',
    planted: 'true',
    why: "a topic keeps other users' names after its user has lost the right",
    test,
  },
];
