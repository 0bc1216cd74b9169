/** Rules for all that the portal renders, so that no page can forget them. */
import { options } from 'preact';
import { withoutReordering } from '../base/printable.ts';

export function installRenderRules(): void {
  options.vnode = (vnode) => {
    const text: unknown = vnode.props;
    // Text from clients is often part of a sentence of the portal, which it could otherwise turn around.
    if (typeof text === 'string') Object.assign(vnode, { props: withoutReordering(text) });
    // A long block scrolls, which the keyboard can do only if the block takes the focus.
    else if (vnode.type === 'pre') Object.assign(vnode.props, { tabIndex: 0 });
  };
}
