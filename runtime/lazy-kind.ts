/** Actor kinds whose modules are imported when the first actor is needed. */
import type { Kind } from './actor.ts';

/** A failed import crashes the actor, so its supervision policy decides when to try again. */
export function lazyKind<Init>(importFactory: () => Promise<Kind<Init>['make']>): Pick<Kind<Init>, 'make' | 'load'> {
  let make: Kind<Init>['make'] | null = null;
  const loaded = (factory: Kind<Init>['make']): void => {
    make = factory;
  };
  const failed = (error: unknown): void =>
    loaded(() => {
      make = null;
      throw error;
    });
  return {
    load: () => (make === null ? importFactory().then(loaded, failed) : undefined),
    make(context, key, init) {
      if (make === null) throw new Error('the module of this actor kind is not loaded');
      return make(context, key, init);
    },
  };
}
