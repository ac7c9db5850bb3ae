// Shifts the wall clock of this process by SKEW_MS.
const real = Date.now;
Date.now = () => real() + Number(process.env.SKEW_MS);
globalThis.Date = new Proxy(Date, {
  construct: (target, args, subclass) =>
    Reflect.construct(target, args.length ? args : [Date.now()], subclass),
});
