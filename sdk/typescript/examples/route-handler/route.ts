// A route handler for Next.js and similar frameworks (`app/api/checkout/[cart]/route.ts`): one checkout of a
// cart at a time, on any number of servers.
import { type Evermind, LockNotAcquiredError } from 'evermind';

/** Creates the handler. In an application: `export const POST = checkoutRoute(new Evermind(), checkout)`. */
export function checkoutRoute(
  evermind: Evermind,
  checkout: (cart: string, fencingToken: number, signal: AbortSignal) => Promise<string>,
) {
  return async (request: Request, context: { params: Promise<{ cart: string }> }): Promise<Response> => {
    const { cart } = await context.params;
    try {
      const order = await evermind.withLock(
        `checkout/${cart}`,
        // A second request waits for at most 2 s, and is cancelled when the browser disconnects.
        { wait: 2_000, signal: request.signal },
        ({ fencingToken, signal }) => checkout(cart, fencingToken, signal),
      );
      return Response.json({ order });
    } catch (error) {
      if (!LockNotAcquiredError.is(error) || error.key !== `checkout/${cart}`) throw error;
      const seconds = Math.ceil((error.retryAfter ?? 1_000) / 1_000);
      return Response.json(
        { error: 'this cart is being checked out' },
        { status: 409, headers: { 'Retry-After': String(seconds) } },
      );
    }
  };
}
