package jdk.nashorn.api.scripting;

/** Stands for a class that Java 15 removed. Maxwell only asks whether values are of this class. */
public final class ScriptObjectMirror {
    private ScriptObjectMirror() {
    }
}
