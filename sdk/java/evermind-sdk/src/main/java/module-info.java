/** The Java client of Evermind. Start with {@link sh.evermind.Evermind}. */
module sh.evermind {
  requires com.grack.nanojson;
  requires java.net.http;

  exports sh.evermind;
  exports sh.evermind.errors;
  exports sh.evermind.events;
}
