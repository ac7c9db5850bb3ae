/** The Java client of Evermind. Start with {@link sh.evermind.Evermind}. */
@SuppressWarnings("requires-automatic")
module sh.evermind {
  requires com.grack.nanojson;
  requires org.apache.httpcomponents.core5.httpcore5;

  exports sh.evermind;
  exports sh.evermind.errors;
  exports sh.evermind.events;
}
