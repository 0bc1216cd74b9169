/** Runs the transcripts of groups with both classic and KIP-848 members. */

import { ClassicConsumer, MixedWorld, NewConsumer } from '../../../support/actors/coordinator/mixed-world.ts';
import { type Interpreter, testTranscripts } from '../../../support/transcript.ts';

class Stage {
  readonly #mixed = new MixedWorld();

  interpret([command = '', ...words]: readonly string[]): string {
    const [name = '', ...rest] = words;
    const instance = rest.find((word) => word.startsWith('as='))?.slice(3);
    switch (command) {
      case 'eager':
      case 'cooperative':
        this.#mixed.consumers.set(name, new ClassicConsumer(command === 'cooperative', instance));
        break;
      case 'new':
        this.#mixed.consumers.set(name, new NewConsumer(name, instance));
        break;
      case 'act':
        for (const each of words) this.#mixed.act(this.#consumer(each));
        break;
      case 'pass':
        for (let second = 0; second < Number(name); second++) this.#mixed.pass();
        break;
      case 'leave':
        this.#consumer(name).leave(this.#mixed);
        this.#mixed.consumers.delete(name);
        break;
      case 'crash':
        this.#mixed.consumers.delete(name);
        break;
      case 'restart':
        this.#mixed.restart();
        break;
      default:
        throw new Error(`no command ${command}`);
    }
    return this.#print();
  }

  #consumer(name: string) {
    const consumer = this.#mixed.consumers.get(name);
    if (consumer === undefined) throw new Error(`unknown consumer ${name}`);
    return consumer;
  }

  #print(): string {
    const report = this.#mixed.report();
    const lines = [this.#summary(report)];
    for (const [name, { reads }] of this.#mixed.consumers)
      lines.push(`  ${name} reads ${[...reads].sort().join(' ') || 'nothing'}`);
    return lines.join('\n');
  }

  #summary(report: ReturnType<MixedWorld['report']>): string {
    if (typeof report === 'string') return 'no group';
    if (report.kind === 'classic') return `classic, ${report.state}, ${report.members.length} members`;
    const classicMembers = report.members.filter(({ classic }) => classic).length;
    return `consumer, ${report.state}, epoch ${report.epoch}, ${report.members.length} members, ${classicMembers} classic`;
  }
}

testTranscripts('mixed', (): Interpreter => {
  const stage = new Stage();
  return (words) => stage.interpret(words);
});
