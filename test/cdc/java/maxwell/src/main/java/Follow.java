import com.zendesk.maxwell.Maxwell;

/** Runs Maxwell with the options that it gets, and ends with its input. See README.md. */
public final class Follow {
    private Follow() {
    }

    public static void main(String[] args) throws Exception {
        new Thread(() -> Maxwell.main(args)).start();
        while (System.in.read() >= 0) {
            // Only the end of the input counts.
        }
        System.exit(0); // Maxwell then saves its position
    }
}
